package training

import (
	"cmp"

	"tributary/job"
)

// loadedHypers names the hyper-parameters that the parent's loop sets in every step, and whose values in the parent's
// description may come from a checkpoint of the script. Such a value belongs to some step, and is not a setting.
type loadedHypers struct {
	Groups [][]string          `json:"groups"` // for the default group, and then for each of optimizer.groups
	Tables map[string][]string `json:"tables"`
}

// inherit replaces these values in spec by those with which a script last described the existing job. The job thus
// keeps its base rate, to which the rates of its tables refer.
func (l loadedHypers) inherit(spec *job.Spec, rec *job.Record) {
	before := cmp.Or(rec.Amendment.Described, rec.Began, rec.Spec)
	here, there := groupHypers(spec), groupHypers(before)
	for i := range min(len(l.Groups), len(here), len(there)) {
		copyHypers(here[i], there[i], l.Groups[i])
	}
	for table, names := range l.Tables {
		copyHypers(spec.Embeddings[table].Hyper, before.Embeddings[table].Hyper, names)
	}
}

// groupHypers returns the hyper-parameters of the default group, and then those of the other groups.
func groupHypers(spec *job.Spec) []map[string]any {
	all := []map[string]any{spec.Optimizer.Hyper}
	for _, g := range spec.Optimizer.Groups {
		all = append(all, g.Hyper)
	}
	return all
}

// copyHypers copies the named values that both maps have, including those of a base rule such as the one of SAM.
func copyHypers(dst, src map[string]any, names []string) {
	for _, name := range names {
		if dst[name] != nil && src[name] != nil {
			dst[name] = src[name]
		}
	}
	if base, ok := dst["base_hyper"].(map[string]any); ok {
		from, _ := src["base_hyper"].(map[string]any)
		copyHypers(base, from, names)
	}
}

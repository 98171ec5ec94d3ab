package web

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"tributary/cmd/internal/local/rundir"
	"tributary/fedopt"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
)

// These limits apply to the fields that the table of runs shows. All fields count when runs are grouped.
const (
	maxFields     = 500
	maxFieldRunes = 120
)

// settings are the fields of a run's job file. The zero value stands for a file that is missing or damaged.
type settings struct {
	fields            map[string]string // by dotted path
	experiment        string            // a digest of all fields but seed and name
	strategy          string            // the strategy of a federated job, whatever its hooks do
	rule, model, data string            // see [ruleOf], [modelOf] and [dataOf]
	rounds            bool              // The job counts rounds instead of steps.
	measures          []measure.Measure // what an evaluation of the job's model reports
}

// settingsOf returns the settings of a job, without its fields.
func settingsOf(s *job.Spec) settings {
	_, data := filepath.Split(strings.TrimSuffix(dataOf(s), "/"))
	return settings{rule: ruleOf(s), model: modelOf(s), data: shortened(data), rounds: countsRounds(s), measures: s.Measures()}
}

// parseSettings reads a job file. It has the fields that the file has, and also the strategy of a federated job.
func parseSettings(file []byte) settings {
	spec, err := rundir.ParseJob(file)
	if err != nil {
		return settings{}
	}
	fields := flatFields(file)
	if st, err := fedopt.Find(cmp.Or(spec.Strategy, "FedAvg")); err == nil && spec.IsFederated() {
		fields["strategy"] = st.Name
	}
	if spec.IsDecentralized() { // Nodes do not use the servers' optimizer.
		maps.DeleteFunc(fields, func(path, _ string) bool { return strings.HasPrefix(path, "optimizer.") })
	}
	s := settingsOf(spec)
	s.fields = map[string]string{}
	s.strategy = fields["strategy"]
	digest := sha256.New()
	for _, path := range slices.Sorted(maps.Keys(fields)) {
		if path != "seed" && path != "name" {
			fmt.Fprintf(digest, "%q %q\n", path, fields[path])
		}
		if len(s.fields) < maxFields || !strings.Contains(path, ".") && len(s.fields) < 2*maxFields {
			s.fields[shortened(path)] = shortened(fields[path])
		}
	}
	s.experiment = string(digest.Sum(nil))
	return s
}

// withHooks returns the settings of a run with the user's hooks. Their class is the run's strategy if they aggregate,
// and otherwise a field of its own.
func (s settings) withHooks(h rundir.Hooks) settings {
	if h.Class == "" || s.fields == nil {
		return s
	}
	path, value := "hooks", h.Class
	if h.Aggregates() {
		path, value = "strategy", h.Strategy(s.strategy)
		s.rule = shortened(value)
	}
	s.fields = maps.Clone(s.fields)
	s.fields[path] = shortened(value)
	s.experiment += fmt.Sprintf("%q %q", path, value)
	return s
}

// shortened cuts a long text, and appends a checksum so that different texts stay different.
func shortened(text string) string {
	runes := []rune(text)
	if len(runes) <= maxFieldRunes {
		return text
	}
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%s… %x", string(runes[:maxFieldRunes]), sum[:3])
}

// flatFields returns the values in a YAML file by dotted path. A list is one value.
func flatFields(file []byte) map[string]string {
	fields := map[string]string{}
	var walk func(section *yaml.Node, prefix string)
	walk = func(section *yaml.Node, prefix string) {
		for pair := range slices.Chunk(section.Content, 2) {
			if path, value := prefix+pair[0].Value, pair[1]; value.Kind == yaml.MappingNode {
				walk(value, path+".")
			} else {
				fields[path] = inline(value)
			}
		}
	}
	var doc yaml.Node
	if yaml.Unmarshal(file, &doc) == nil && len(doc.Content) == 1 && doc.Content[0].Kind == yaml.MappingNode {
		walk(doc.Content[0], "")
	}
	return fields
}

// inline writes a YAML value on one line. It does not follow aliases.
func inline(n *yaml.Node) string {
	var items []string
	switch n.Kind {
	case yaml.SequenceNode:
		for _, item := range n.Content {
			items = append(items, inline(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	case yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			items = append(items, pair[0].Value+": "+inline(pair[1]))
		}
		return "{" + strings.Join(items, ", ") + "}"
	}
	return n.Value
}

// strategyFields returns, for the name of each strategy, the fields of a job that sets nothing but this strategy.
var strategyFields = sync.OnceValue(func() map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, st := range fedopt.Strategies {
		spec, err := jobfile.Parse(fmt.Appendf(nil, "{strategy: %q, federated: {}}", st.Name))
		if err != nil {
			continue // The table then also shows the fields that this strategy sets.
		}
		if file, err := jobfile.Marshal(spec); err == nil {
			all[st.Name] = flatFields(file)
		}
	}
	return all
})

// isImplied reports whether the job's strategy alone would give a field its value.
func (s *settings) isImplied(path string) bool {
	if s.strategy == "" || path == "strategy" {
		return false
	}
	value, ok := strategyFields()[s.strategy][path]
	return ok && value == s.fields[path]
}

// differingFields returns the paths of the fields in which jobs differ. It leaves out a field whose differences all
// follow from the jobs' strategies, and ignores jobs without settings.
func differingFields(jobs []*settings) (paths []string) {
	type tally struct {
		values map[string]int // the number of jobs with each value
		chosen bool           // Some job has a value that does not follow from its strategy.
	}
	known, byPath := 0, map[string]*tally{}
	for _, s := range jobs {
		if s.fields != nil {
			known++
		}
		for path, value := range s.fields {
			t := byPath[path]
			if t == nil {
				t = &tally{values: map[string]int{}}
				byPath[path] = t
			}
			t.values[value]++
			t.chosen = t.chosen || !s.isImplied(path)
		}
	}
	for path, t := range byPath {
		if t.chosen && slices.Max(slices.Collect(maps.Values(t.values))) < known {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

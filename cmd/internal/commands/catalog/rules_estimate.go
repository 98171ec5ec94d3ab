package catalog

import (
	"io"

	"tributary/internal/research/estimate"
)

// printEstimates lists the gradient estimators, or explains the named one.
func (c *RulesCmd) printEstimates(w io.Writer) error {
	describe := func(name string) (described, error) {
		x := describeEstimate(name)
		return &x, nil
	}
	return c.list(w, estimate.Names(), estimate.ErrUnknown, describe, "A job file names one as estimate: NAME. Without one gradients are computed. More on one: tributary rules --estimate NAME")
}

// describeEstimate describes a gradient estimator in the same form as an objective.
func describeEstimate(name string) objectiveInfo {
	d, _ := estimate.Lookup(name)
	x := objectiveInfo{Name: name, Doc: d.Doc, From: d.Paper, Formula: d.Formula, Notes: d.Notes, Hypers: []hyperInfo{}, section: "estimate"}
	for _, h := range d.Hypers {
		x.Hypers = append(x.Hypers, hyperInfo{h.Name, h.Default, h.Range(), h.Doc})
	}
	return x
}

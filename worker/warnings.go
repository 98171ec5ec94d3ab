package worker

import (
	"fmt"
	"maps"
	"slices"

	"tributary/objective"
)

// Warnings are the likely mistakes in data.columns. They are no errors, since such jobs have
// always run.
func (t *Task) Warnings() (all []string) {
	d, _ := objective.Lookup(t.Spec.Loss.Rule)
	for _, name := range slices.Sorted(maps.Keys(t.Spec.Data.Columns)) {
		b := t.Train.Column(name)
		if b == nil {
			continue
		}
		if doubt := d.Doubt(name, b.Data, slices.Contains(t.Summary.Numbered, name)); doubt != "" {
			all = append(all, fmt.Sprintf("data.columns.%s (%s): %s", name, t.Spec.Data.Columns[name], doubt))
		}
	}
	return all
}

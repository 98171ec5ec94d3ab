package worker

import (
	"fmt"
	"maps"
	"slices"

	"tributary/internal/builtin/dataset"
	"tributary/objective"
	"tributary/optim"
)

// Warnings returns messages about likely mistakes in the objective and the data's columns. They are not errors, because
// earlier releases ran such jobs.
func (t *Task) Warnings() (all []string) {
	d, _ := objective.Lookup(t.Spec.Loss.Rule)
	if o := &t.Spec.Optimizer; d.Signed {
		if r, err := optim.New[float32](o.Rule, o.Hyper); err == nil && r.Spec().NeedsLoss && r.Spec().LeastLoss >= 0 {
			all = append(all, fmt.Sprintf("objective: %s falls below 0, where %s stops descending: want another optimizer, or a lower bound if it has one (tributary rules %[2]s)", d.Name, o.Rule))
		}
	}
	if data := &t.Spec.Data; data.IsTable() && data.Reading.IndexIsFeature {
		all = append(all, "the job keeps the rules for tables of release 0.1.0, which take dates for words and a shuffled index for a feature; a new job does not")
	}
	if data := &t.Spec.Data; data.Reading.SplitsLists && data.Columns["list"]+data.Columns["auction"] != "" {
		all = append(all, "the job keeps its split by rows, which divides lists and auctions between training and test; a new job keeps them whole")
	}
	if client := t.Spec.Data.Client; client != "" && t.Parts == nil {
		all = append(all, fmt.Sprintf("data.client (%s): every rank draws from all rows: data.partition.kind=natural gives each its own", client))
	}
	for _, name := range slices.Sorted(maps.Keys(t.Spec.Data.Columns)) {
		b := t.Train.Column(name)
		if b == nil {
			continue
		}
		if doubt := d.Doubt(name, b.Data, slices.Contains(t.Summary.Numbered, name)); doubt != "" {
			all = append(all, fmt.Sprintf("data.columns.%s (%s): %s", name, t.Spec.Data.Columns[name], doubt))
		}
	}
	if t.Set != nil && t.Summary != nil {
		all = append(all, t.Summary.SchemaNotes...)
	}
	if doubt := t.LabelDoubt(); doubt != "" {
		all = append(all, doubt)
	}
	return append(all, t.Spec.PrivacyWarnings()...)
}

// LabelDoubt returns the one of [Task.Warnings] that says that the label may not be read as it is meant, or "".
func (t *Task) LabelDoubt() string {
	switch {
	case t.Set == nil:
	case t.Summary != nil:
		return t.Summary.LabelDoubt
	case t.Schema != nil:
		return t.Schema.LabelDoubt()
	}
	return ""
}

// DataSummary says in one line how the job's file was read, with all notes. For registered clients it describes their
// schema, and for built-in data it is empty. Every command that trains prints it, and [Task.Warnings].
func (t *Task) DataSummary() string {
	switch d := &t.Spec.Data; {
	case t.Set == nil:
	case d.Path != "" && t.Summary != nil:
		return dataset.Printable(d.Path) + ": " + t.Summary.Line()
	case t.Spec.HasRegisteredClients() && t.Schema != nil:
		return dataset.Printable(d.Schema) + ": " + t.Schema.Line()
	}
	return ""
}

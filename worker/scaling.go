package worker

import (
	"cmp"
	"fmt"
	"slices"

	"tributary/checkpoint"
	"tributary/dataset"
	"tributary/job"
	"tributary/objective"
)

// modelFile is a trained model that a field of a job names.
type modelFile struct{ field, path string }

// modelFiles returns the trained models that see the job's examples.
func modelFiles(s *job.Spec) []modelFile {
	all := []modelFile{{"model.init", s.Model.Init}, {"model.adapters.from", s.Model.Adapters.From},
		{"distill.teacher", s.Distill.Teacher}, {"objective.past", s.Loss.Past}, {"data.upsample", s.Data.Upsample}}
	return slices.DeleteFunc(all, func(f modelFile) bool { return f.path == "" })
}

// schema returns the model's schema, or nil if it has none. The reader of its parameters reports an unreadable file.
func (f modelFile) schema() *dataset.Schema {
	meta, _ := checkpoint.ReadMetadata(f.path)
	schema, _ := dataset.DecodeSchema([]byte(meta[metaData]))
	return schema
}

// NewJobReading returns the data.reading that the commands give a new job on a table that names none. It is the newest,
// unless the job names a schema or a model whose numbers are not standardised.
func NewJobReading(s *job.Spec) int { return cmp.Or(inheritedReading(s), dataset.StandardReading) }

// ReadingOf returns the version of the rules by which [Load] reads the job's table. A classification that names no
// version, schema or model keeps the scaling by range, so that Go programs keep their results.
func ReadingOf(s *job.Spec) int {
	switch {
	case s.Data.Reading != 0:
		return s.Data.Reading
	case s.Data.Regression:
		return NewJobReading(s)
	}
	return cmp.Or(inheritedReading(s), dataset.RangeReading)
}

// inheritedReading returns the reading that scales numbers like the schema or model that the job names, or 0 if the job
// names neither. A file that does not tell counts as one of an earlier release.
func inheritedReading(s *job.Spec) int {
	var schemas []*dataset.Schema
	if s.Data.Schema != "" {
		text, _ := dataset.ReadSchemaFile(s.Data.Schema) // Loading the data reports these errors.
		schema, _ := dataset.DecodeSchema(text)
		schemas = append(schemas, schema)
	}
	for _, f := range modelFiles(s) {
		schemas = append(schemas, f.schema())
	}
	switch {
	case len(schemas) == 0:
		return 0
	case slices.ContainsFunc(schemas, func(x *dataset.Schema) bool { return x != nil && x.Standardized }):
		return dataset.StandardReading
	}
	return dataset.RangeReading
}

// sourceOf is like [Source], and adds what follows from the job's other sections.
func sourceOf(s *job.Spec) dataset.Source {
	source := Source(&s.Data)
	loss, _ := objective.Lookup(s.Loss.Rule)
	source.Unlabelled = s.Model.Kind == job.NoModel
	source.Lists = slices.Contains(loss.Columns, "list")
	// A sparse model needs its zeros, and a private job must not publish the means of its rows.
	source.ByRange = s.Model.Kind == "sparse" && len(modelFiles(s)) == 0 || s.IsPrivate()
	if s.Data.IsTable() {
		source.Reading = ReadingOf(s)
	}
	return source
}

// checkScaling returns an error if the model in f was trained on another kind of label or scaling than the task has.
func (t *Task) checkScaling(f modelFile) error {
	theirs := f.schema()
	if theirs == nil || t.Schema == nil {
		return nil
	}
	if theirs.Regression && !t.Schema.Regression {
		return fmt.Errorf("%s: %s predicts a number, and this job's label is read as classes: set data.regression=true, or name a classifier", f.field, f.path)
	}
	if theirs.Standardized == t.Schema.Standardized {
		return nil
	}
	kind, reading := "scaled by their range", dataset.RangeReading
	if theirs.Standardized {
		kind, reading = "standardised", dataset.StandardReading
	}
	advice := fmt.Sprintf("set data.reading=%d, and name only models of that kind", reading)
	switch {
	case t.Spec.Data.Schema != "" && t.Schema.Format == "csv" || t.Spec.IsPrivate() && t.Spec.Data.IsTable():
		advice = fmt.Sprintf("write data.schema with tributary data sample.csv --reading %d -o schema.json", reading)
	case !t.Spec.Data.IsTable():
		advice = fmt.Sprintf("train that model with data.reading=%d", dataset.RangeReading)
	}
	return fmt.Errorf("%s: %s was trained on numbers that are %s, and this job's are not: %s", f.field, f.path, kind, advice)
}

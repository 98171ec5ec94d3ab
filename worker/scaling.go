package worker

import (
	"cmp"
	"fmt"
	"slices"

	"tributary/dataset"
	"tributary/job"
	"tributary/objective"
)

// NewJobReading returns the data.reading that the commands give a new job on a table that names none. It is the newest,
// unless the job needs classes, names a schema or a model whose numbers are not standardised, or saves a
// continual-learning state.
func NewJobReading(s *job.Spec) int {
	if reading := newJobScaling(s); reading < dataset.StandardReading || needsClasses(s) {
		return reading
	}
	return dataset.AmountsReading
}

// newJobScaling returns the reading that has the scaling of a new job.
func newJobScaling(s *job.Spec) int {
	if loss, _ := objective.Lookup(s.Loss.Rule); loss.Past != nil {
		// The state that this objective saves cannot be converted, and the next task may have to scale by range.
		return cmp.Or(inheritedReading(s), dataset.RangeReading)
	}
	return cmp.Or(inheritedReading(s), dataset.StandardReading)
}

// ReadingOf returns the version of the rules by which [Load] reads the job's table. A classification that names no
// version, schema or model keeps the scaling by range, so that Go programs keep their results.
func ReadingOf(s *job.Spec) int {
	switch {
	case s.Data.Reading == dataset.AmountsReading && needsClasses(s):
		return dataset.StandardReading
	case s.Data.Reading != 0:
		return s.Data.Reading
	case s.Data.Regression:
		return newJobScaling(s)
	}
	return cmp.Or(inheritedReading(s), dataset.RangeReading)
}

// inheritedReading returns the reading that scales numbers like the schema and the models that the job names, or 0 if
// the job names none. If they differ, the scaling by range wins, because only a standardised file describes both kinds.
func inheritedReading(s *job.Spec) int {
	if s.Data.Schema == "" && len(modelFiles(s)) == 0 {
		return 0
	}
	if s.Data.Schema == "" {
		return cmp.Or(readingOfModels(s), dataset.RangeReading) // Files that do not tell count as an earlier release's.
	}
	if schema, err := namedSchema(s); err != nil || !schema.Standardized { // Loading the data reports the error.
		return dataset.RangeReading
	}
	return cmp.Or(readingOfModels(s), dataset.StandardReading)
}

// readingOfModels is like inheritedReading for the models alone. It returns 0 if none has a schema on this machine.
func readingOfModels(s *job.Spec) (reading int) {
	for _, f := range modelFiles(s) {
		switch schema := schemaOfModel(f.path); {
		case schema == nil:
		case schema.Standardized:
			reading = dataset.StandardReading
		default:
			return dataset.RangeReading
		}
	}
	return reading
}

// schemaReading returns the reading for which the job's data.schema is converted, or 0 if nothing asks for one.
func schemaReading(s *job.Spec) int { return cmp.Or(s.Data.Reading, readingOfModels(s)) }

// namedSchema returns the schema in the file data.schema.
func namedSchema(s *job.Spec) (*dataset.Schema, error) {
	text, err := dataset.ReadSchemaFile(s.Data.Schema)
	if err != nil {
		return nil, err
	}
	return dataset.DecodeSchema(text)
}

// standardizes reports whether the job standardises its numbers. It reads no rows.
func standardizes(s *job.Spec) (bool, error) {
	if s.Data.Schema == "" {
		return s.Data.IsTable() && ReadingOf(s) >= dataset.StandardReading && !sourceOf(s).ByRange, nil
	}
	if reading := schemaReading(s); reading != 0 && reading < dataset.StandardReading {
		return false, nil
	}
	schema, err := namedSchema(s)
	if err != nil {
		return false, fmt.Errorf("data.schema: %w", err)
	}
	return schema.Standardized, nil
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

// openReading is the [job.OpenReading] of a specification that was passed to [NewRecord].
type openReading struct{ spec *job.Spec }

// Read implements [job.OpenReading].
func (o openReading) Read(reading int) (*job.DataRecord, error) {
	s := *o.spec
	s.Data.Reading = reading
	t, err := submittedTask(&s)
	if err != nil {
		return nil, err
	}
	return t.dataRecord()
}

// Adopt implements [job.OpenReading].
func (o openReading) Adopt(reading int) { o.spec.Data.Reading = reading }

package worker

import (
	"fmt"
	"slices"

	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/objective"
)

// ScalingOf returns the job's data.scaling or, if it names none, the one that it gets. It is empty for data that have
// no choice. It reads no rows.
//
// A job takes the scaling of its schema and of the models that it names. If they differ, the range wins, because only a
// standardised file describes both kinds.
func ScalingOf(s *job.Spec) string {
	if s.Data.Scaling != "" || !s.HasScaling() {
		return s.Data.Scaling
	}
	models := modelFiles(s)
	known := slices.DeleteFunc(schemasOf(models), func(schema *dataset.Schema) bool { return schema == nil })
	standard := !slices.ContainsFunc(known, func(schema *dataset.Schema) bool { return !schema.Standardized })
	switch loss, _ := objective.Lookup(s.Loss.Rule); {
	case s.Data.Schema != "":
		schema, err := namedSchema(s) // Loading the data reports the error.
		standard = standard && err == nil && schema.Standardized
	case needsRange(s):
		standard = false
	case len(models) > 0:
		standard = standard && len(known) > 0
	default:
		// A continual-learning state cannot be converted, and the next task may have to scale by range. Counterparts are
		// alike to a share of each range.
		standard = loss.Past == nil && s.Data.Columns[dataset.Counterpart] == ""
	}
	if standard {
		return job.StandardScaling
	}
	return job.RangeScaling
}

func schemasOf(models []modelFile) (schemas []*dataset.Schema) {
	for _, f := range models {
		schemas = append(schemas, schemaOfModel(f.path))
	}
	return schemas
}

// needsRange reports whether the job cannot standardise its own rows. A sparse model needs its zeros, and a private job
// must not publish the means of its rows.
func needsRange(s *job.Spec) bool {
	return s.Data.Schema == "" && (s.Model.Kind == "sparse" && len(modelFiles(s)) == 0 || s.IsPrivate())
}

// scalesByRange reports whether the job asks for the scaling by range. Otherwise it standardises, unless its schema does not.
func scalesByRange(s *job.Spec) bool { return ScalingOf(s) == job.RangeScaling || needsRange(s) }

// withScaling returns s, or a copy that names its scaling. Workers then need not have the files from which it follows.
func withScaling(s *job.Spec) *job.Spec {
	scaling := ScalingOf(s)
	if scaling == s.Data.Scaling {
		return s
	}
	named := *s
	named.Data.Scaling = scaling
	return &named
}

// checkScaling returns an error if a new job names a scaling that it cannot have.
func (t *Task) checkScaling() error {
	d := &t.Spec.Data
	if d.Scaling != job.StandardScaling || t.Schema == nil || t.Schema.Standardized || t.Spec.Model.Kind == job.NoModel || d.Reading.Outdated() {
		return nil
	}
	why := "a sparse model needs its zeros"
	if d.Schema != "" {
		why = "the schema " + d.Schema + " has only ranges"
	} else if t.Spec.IsPrivate() {
		why = "a private job takes means only from a schema"
	}
	return fmt.Errorf("data.scaling is standard, and %s: set data.scaling=range", why)
}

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
	if !s.HasScaling() || scalesByRange(s) {
		return false, nil
	}
	if s.Data.Schema == "" {
		return true, nil
	}
	schema, err := namedSchema(s)
	if err != nil {
		return false, fmt.Errorf("data.schema: %w", err)
	}
	return schema.Standardized, nil
}

package worker

import (
	"slices"

	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/objective"
)

// Source converts the data section of a job into the description that package dataset loads.
func Source(d *job.Data) dataset.Source {
	return dataset.Source{Name: d.Name, Path: d.Path, Label: d.Label, Regression: d.Regression, Separator: d.Separator, Decimal: d.Decimal, Missing: d.Missing,
		Ignore: d.Ignore, Words: d.Words, Numbers: d.Numbers, Alike: d.Alike, Encoding: d.Encoding,
		Sheet: d.Sheet, ZeroBased: string(d.ZeroBased), Rules: d.Reading, ByRange: d.Scaling == job.RangeScaling,
		Client: d.Client, Alpha: d.Alpha, Beta: d.Beta, Columns: d.Columns, Target: d.Target, SchemaFile: d.Schema,
		Trial: dataset.Trial{LabelNoise: d.LabelNoise, Tail: d.Tail, Keep: d.Keep, Balance: d.Balance, Only: d.Only}}
}

// sourceOf is like [Source], and adds what follows from the job's other sections.
func sourceOf(s *job.Spec) dataset.Source {
	source := Source(&s.Data)
	loss, _ := objective.Lookup(s.Loss.Rule)
	source.Unlabelled = s.Model.Kind == job.NoModel
	source.Lists = slices.Contains(loss.Columns, "list")
	source.ByRange = scalesByRange(s)
	source.Rules.AmountsAreClasses = KeepsClasses(s)
	return source
}

// openReading is the [job.OpenReading] of a specification that was passed to [NewRecord].
type openReading struct{ spec *job.Spec }

// Read implements [job.OpenReading].
func (o openReading) Read(submitted *job.Spec, stored *job.Record) (*job.Record, error) {
	s := *submitted
	s.Data = stored.DataToMatch(o.spec.Data)
	t, err := submittedTask(&s)
	if err != nil {
		return nil, err
	}
	return t.describedRecord()
}

// Adopt implements [job.OpenReading].
func (o openReading) Adopt(stored *job.Record) { o.spec.Data = stored.DataToMatch(o.spec.Data) }

// ReadLikeModel makes a job read and scale its table as the training of a model did. It does nothing if the model's
// file has no schema of a table.
func ReadLikeModel(s *job.Spec, path string) {
	schema := schemaOfModel(path)
	if schema == nil || !s.Data.IsTable() {
		return
	}
	d := &s.Data
	d.Reading, d.Scaling, d.Regression = schema.Rules(), job.RangeScaling, schema.Regression
	if schema.Standardized {
		d.Scaling = job.StandardScaling
	}
	d.Reading.AmountsAreClasses = true
}

package worker

import (
	"fmt"

	"tributary/checkpoint"
	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/job"
	"tributary/layout"
)

// freeze loads the frozen base model that the adapters of m extend, and stores it in spec. It does nothing if m has no
// adapters.
func freeze(spec *train.ModelSpec, m *job.Model, s train.Shape, rows *dataset.Schema) error {
	if m.Adapters == (job.Adapters{}) {
		return nil
	}
	whole, err := train.NewModel(modelSpec(m), s)
	if err != nil {
		return err
	}
	l, err := layout.New(whole.Tensors(), 0)
	if err != nil {
		return err
	}
	params, err := readModel(m.Adapters.From, l, rows)
	if err != nil {
		return fmt.Errorf("model.adapters.from: %w", err)
	}
	spec.Adapters = &train.Adapters{Rank: m.Adapters.Rank, Frozen: params}
	return nil
}

// DescribeAdapters adds to meta, the metadata of a file of unmerged adapters, how the job's table was scaled. That may
// differ from the scaling in the file of their base model.
func DescribeAdapters(rec *job.Record, meta map[string]string) {
	if rec.Data != nil && (rec.Spec.Data.IsTable() || rec.Spec.HasRegisteredClients()) {
		meta[metaData] = string(rec.Data.Schema)
	}
}

// MergeAdapters returns the layout and parameters of the job's frozen base model with the trained adapters merged into
// it. For a job without adapters it returns l and params unchanged.
func MergeAdapters(rec *job.Record, l *layout.Layout, params []float32) (*layout.Layout, []float32, error) {
	if rec.Spec.Model.Adapters == (job.Adapters{}) {
		return l, params, nil
	}
	schema, err := dataset.DecodeSchema(rec.Data.Schema)
	if err != nil {
		return nil, nil, err
	}
	spec, shape := modelSpec(&rec.Spec.Model), train.Shape(schema.Shape())
	if err := freeze(&spec, &rec.Spec.Model, shape, schema); err != nil {
		return nil, nil, err
	}
	if err := rec.SameFrozen(checkpoint.Digest(spec.Adapters.Frozen)); err != nil {
		return nil, nil, err
	}
	if spec.Loss, err = answering(rec.Spec.Loss, len(schema.Classes)); err != nil {
		return nil, nil, err
	}
	m, err := train.NewModel(spec, shape)
	if err != nil {
		return nil, nil, err
	}
	adapted := m.(train.Merger)
	l, err = layout.New(adapted.Whole().Tensors(), 0)
	return l, adapted.Merge(params), err
}

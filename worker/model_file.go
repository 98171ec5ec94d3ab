package worker

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/layout"
)

// modelFile is a trained model that a field of a job names.
type modelFile struct{ field, path string }

// modelFiles returns the trained models that see the job's examples.
func modelFiles(s *job.Spec) []modelFile {
	all := []modelFile{{"model.init", s.Model.Init}, {"model.adapters.from", s.Model.Adapters.From},
		{"distill.teacher", s.Distill.Teacher}, {"objective.past", s.Loss.Past}, {"data.upsample", s.Data.Upsample}}
	return slices.DeleteFunc(all, func(f modelFile) bool { return f.path == "" })
}

// schemaOfModel returns the schema in a model file, or nil if it has none. The reader of its parameters
// reports an unreadable file.
func schemaOfModel(path string) *dataset.Schema {
	meta, _ := checkpoint.ReadMetadata(path)
	schema, _ := dataset.DecodeSchema([]byte(meta[metaData]))
	return schema
}

// checkLabel returns an error if the model in f predicts a number, and the task has classes.
func (t *Task) checkLabel(f modelFile) error {
	if theirs := schemaOfModel(f.path); theirs != nil && t.Schema != nil && theirs.Regression && !t.Schema.Regression {
		return fmt.Errorf("%s: %s predicts a number, and this job's label is read as classes: set data.regression=true, or name a classifier", f.field, f.path)
	}
	return nil
}

// scaleDifferently reports whether both schemas are known, and only one of them is standardised.
func scaleDifferently(a, b *dataset.Schema) bool {
	return a != nil && b != nil && a.Standardized != b.Standardized
}

// readModel returns the parameters in a model file, converted for examples of the schema rows. If rows is nil, they are
// returned as they are stored.
func readModel(path string, l *layout.Layout, rows *dataset.Schema) ([]float32, error) {
	params, err := checkpoint.ReadSafetensors(path, l)
	if err != nil {
		return nil, err
	}
	if err := convertModel(params, l.Tensors, schemaOfModel(path), rows); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return params, nil
}

// convertModel changes the params of a model with the schema trained, so that it takes examples with the kind of
// scaling that rows has. Both kinds are affine in each feature, so the first layer can absorb the difference.
func convertModel(params []float32, tensors []layout.Tensor, trained, rows *dataset.Schema) error {
	if !scaleDifferently(trained, rows) {
		return nil
	}
	if len(tensors) > 0 && strings.HasSuffix(tensors[0].Name, ".lora_a") { // They have no bias that could take the shift.
		return errors.New("these adapters were trained with another scaling of numbers: leave them out, and adapt their merged model")
	}
	factors, shifts := rows.Conversion(trained)
	if len(tensors) < 2 || tensors[0].Len != len(factors)*tensors[1].Len {
		return fmt.Errorf("its first layer does not take the %d features of the schema", len(factors))
	}
	weights, biases := params[tensors[0].Offset:], params[tensors[1].Offset:][:tensors[1].Len]
	unitStride, featureStride := len(factors), 1
	if tensors[0].Name == "table.weight" { // A sparse model has a row for each feature.
		unitStride, featureStride = 1, len(biases)
	}
	for unit := range biases {
		bias := float64(biases[unit])
		for feature, factor := range factors {
			w := &weights[unit*unitStride+feature*featureStride]
			bias += float64(float64(*w) * shifts[feature])
			*w = float32(float64(*w) * factor)
		}
		biases[unit] = float32(bias)
	}
	return nil
}

package worker

import (
	"encoding/json"
	"fmt"

	"tributary/checkpoint"
	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
)

// These keys of a model file's metadata describe how to rebuild and apply the model.
const (
	metaModel = "model"     // JSON of job.Model
	metaData  = "data"      // JSON of dataset.Schema
	metaLoss  = "objective" // JSON of objective.Config, where it says how scores become probabilities
)

// Describe adds to meta, the metadata of a job's model file, what [OpenClassifier] or [OpenPolicy] needs to load it. It
// adds nothing for a search or a job without a built-in model.
func Describe(rec *job.Record, meta map[string]string) error {
	if rec.Data == nil || rec.Spec.Kind() == job.KindSearch || rec.Spec.Model.Kind == job.NoModel {
		return nil
	}
	if rec.Spec.HasWorld() {
		return describePolicy(rec.Spec, meta)
	}
	m := rec.Spec.Model
	m.Init, m.Adapters = "", job.Adapters{} // The saved model does not depend on these files.
	b, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("describe the model: %w", err)
	}
	meta[metaModel], meta[metaData] = string(b), string(rec.Data.Schema)
	if d, ok := objective.Lookup(rec.Spec.Loss.Rule); !ok || d.Own == nil {
		return nil
	}
	if b, err = json.Marshal(rec.Spec.Loss); err != nil {
		return fmt.Errorf("describe the objective: %w", err)
	}
	meta[metaLoss] = string(b)
	return nil
}

// Classifier is a trained built-in model, with the schema that converts rows of a data file into its inputs. If the schema
// is that of a regression, call Predict instead of Classify. It is used by one goroutine.
type Classifier struct {
	Schema *dataset.Schema
	model  train.Model
	params []float32
	scores []float32
}

// OpenClassifier is like [OpenModel], but refuses a regression model.
func OpenClassifier(path string) (*Classifier, error) {
	c, err := OpenModel(path)
	if err == nil && c.Schema.Regression {
		return nil, fmt.Errorf("%s is a regression model, which has no classes: want a classifier", path)
	}
	return c, err
}

// OpenModel reads a model file as `tributary up` and `tributary model` write it.
func OpenModel(path string) (*Classifier, error) {
	meta, err := checkpoint.ReadMetadata(path)
	if err != nil {
		return nil, err
	}
	if meta[metaPolicy] != "" {
		return nil, fmt.Errorf("%s is a policy and classifies nothing: try tributary play", path)
	}
	if meta[metaModel] == "" || meta[metaData] == "" {
		return nil, fmt.Errorf("%s does not say how rows become examples: want the model of a job with data, saved by tributary up, tributary model or tributary simulate", path)
	}
	var spec job.Model
	c := &Classifier{}
	if err := json.Unmarshal([]byte(meta[metaModel]), &spec); err != nil {
		return nil, fmt.Errorf("%s: model: %w", path, err)
	}
	if c.Schema, err = dataset.DecodeSchema([]byte(meta[metaData])); err != nil {
		return nil, fmt.Errorf("%s: data: %w", path, err)
	}
	m := modelSpec(&spec)
	if meta[metaLoss] != "" {
		var config objective.Config
		if err := json.Unmarshal([]byte(meta[metaLoss]), &config); err != nil {
			return nil, fmt.Errorf("%s: objective: %w", path, err)
		}
		if m.Loss, err = answering(config, len(c.Schema.Classes)); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	if c.model, err = train.NewModel(m, train.Shape(c.Schema.Shape())); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	l, err := layout.New(c.model.Tensors(), 0)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c.params, err = checkpoint.ReadSafetensors(path, l)
	return c, err
}

// Classify predicts the examples in x. For each, it writes the most likely class to class and the probability of that
// class to probability.
func (c *Classifier) Classify(x []float32, class []int, probability []float64) {
	n, k := len(class), len(c.Schema.Classes)
	scores := c.outputs(x, n, k)
	for i := range class {
		class[i], probability[i] = train.Likeliest(scores[i*k : (i+1)*k])
	}
}

// Predict writes a regression model's prediction for each example in x to values, in the label's own units.
func (c *Classifier) Predict(x []float32, values []float64) {
	for i, y := range c.outputs(x, len(values), 1) {
		values[i] = c.Schema.LabelValue(y)
	}
}

// outputs returns the k outputs for each of the n examples in x. They are valid until the next call.
func (c *Classifier) outputs(x []float32, n, k int) []float32 {
	if cap(c.scores) < n*k {
		c.scores = make([]float32, n*k)
	}
	c.model.Scores(c.params, x, n, c.scores[:n*k])
	return c.scores[:n*k]
}

package worker

import (
	"fmt"

	"tributary/checkpoint"
	"tributary/internal/builtin/train"
	"tributary/layout"
	"tributary/objective"
)

var _ train.Featured = (*lossAdapter)(nil)

// Outputs returns the number of features that the last layer must output for an encoder loss, or 0 for other losses.
func (c *lossAdapter) Outputs() int {
	if c.loss.Encoder == nil {
		return 0
	}
	return c.loss.Encoder.Features(c.loss.Hyper())
}

// queue returns the number of values in the objective's queue of earlier features, or 0 if it has no queue.
func (c *lossAdapter) queue() int {
	if e := c.loss.Encoder; e != nil && e.Queue != nil {
		return e.Queue(c.loss.Hyper())
	}
	return 0
}

// viewers encodes the augmented views of a batch with the models that are not trained: the shadow model and the model
// of the previous task.
type viewers struct {
	encoder          train.Model
	params           int       // params is the number of the encoder's parameters.
	previous         []float32 // previous holds the parameters after the previous task, or nil in the first task.
	out              []float32
	ofShadow, ofPast []float64
}

// addViewers gives the loss c an encoder for its views, and loads the previous task's model if objective.past names
// one.
func (t *Task) addViewers(c *lossAdapter) error {
	shape := train.Shape(t.Train.Shape())
	shape.Classes = c.Outputs()
	m, err := train.NewModel(t.model, shape)
	if err != nil {
		return err
	}
	l, err := layout.New(m.Tensors(), 0)
	if err != nil {
		return err
	}
	if c.viewers = (&viewers{encoder: m, params: l.P}); t.Spec.Loss.Past == "" {
		return nil
	}
	if c.viewers.previous, err = readModel(t.Spec.Loss.Past, l, t.Schema); err != nil {
		return fmt.Errorf("objective.past: %w; want the model of a job with objective %s and the same layers", err, c.loss.Name)
	}
	c.continual.digest = checkpoint.Digest(c.viewers.previous)
	return nil
}

// view turns the current batch, which holds each example twice, into augmented views, and encodes them with the shadow
// model and the previous task's model.
func (b *batch) view() {
	c, v := b.lossAdapter, b.lossAdapter.viewers
	c.loss.Distort(b.x)
	if n := len(b.y) * c.classes; len(v.out) != n {
		v.out = make([]float32, n)
	}
	encode := func(dst []float64, params []float32) []float64 {
		if params == nil {
			return nil
		}
		v.encoder.Scores(params[:v.params], b.x, len(b.y), v.out)
		for _, x := range v.out {
			dst = append(dst, float64(x))
		}
		return dst
	}
	v.ofShadow, v.ofPast = encode(v.ofShadow[:0], b.shadow), encode(v.ofPast[:0], v.previous)
}

// give passes the encoded views to the objective l as columns of the given shape.
func (v *viewers) give(l *objective.Loss, rows, features int) {
	if v.ofShadow != nil {
		l.Column(objective.OfShadow, rows, features, v.ofShadow)
	}
	if v.ofPast != nil {
		l.Column(objective.OfPast, rows, features, v.ofPast)
	}
}

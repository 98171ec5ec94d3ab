package worker

import (
	"fmt"

	"tributary/checkpoint"
	"tributary/layout"
	"tributary/objective"
	"tributary/train"
)

var _ train.Featured = (*criterion)(nil)

// Outputs implements [train.Featured].
func (c *criterion) Outputs() int {
	if c.loss.Encoder == nil {
		return 0
	}
	return c.loss.Encoder.Features(c.loss.Hyper())
}

// queue is how many numbers the objective remembers that are not of examples.
func (c *criterion) queue() int {
	if e := c.loss.Encoder; e != nil && e.Queue != nil {
		return e.Queue(c.loss.Hyper())
	}
	return 0
}

// viewers are the models that see the views of a batch beside the one that is trained.
type viewers struct {
	encoder          train.Model
	params           int       // of the encoder
	past             []float32 // nil in the first task
	out              []float32
	ofShadow, ofPast []float64
}

// addViewers gives them to the loss below t's model.
func (t *Task) addViewers(c *criterion) error {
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
	if c.viewers.past, err = checkpoint.ReadSafetensors(t.Spec.Loss.Past, l); err != nil {
		return fmt.Errorf("objective.past: %w; want the model of a job with objective %s and the same layers", err, c.loss.Name)
	}
	c.past.digest = checkpoint.Digest(c.viewers.past)
	return nil
}

// view turns the current batch, which has each example twice, into views, and shows them to
// the other models.
func (b *batch) view() {
	c, v := b.criterion, b.criterion.viewers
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
	v.ofShadow, v.ofPast = encode(v.ofShadow[:0], b.shadow), encode(v.ofPast[:0], v.past)
}

// give makes columns of what they put out.
func (v *viewers) give(l *objective.Loss, rows, features int) {
	if v.ofShadow != nil {
		l.Column(objective.OfShadow, rows, features, v.ofShadow)
	}
	if v.ofPast != nil {
		l.Column(objective.OfPast, rows, features, v.ofPast)
	}
}

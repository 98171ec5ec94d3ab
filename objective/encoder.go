package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Encoder describes an objective for which the model is an encoder: the column `logits` holds
// features, and [Def.Answer] makes the scores of classes from them with its own tensors.
type Encoder struct {
	// Features is how many the model puts out.
	Features func(v optim.Values) int
	// Views says that the model sees two views of each example, see [Loss.Distort]: the second
	// is the column [View]. The job's shadow and the model of objective.past see both, too, and
	// give the columns [OfShadow] and [OfPast], first views first.
	Views bool
	// Queue is the length of the column [Memory], which is then not of examples; nil: it is.
	// With the length 0 nothing is remembered.
	Queue func(v optim.Values) int
}

// Columns of objectives with [Encoder.Views].
const (
	View     = "view"
	OfShadow = "of_shadow"
	OfPast   = "of_past"
)

// Views reports whether the model sees two views of each example.
func (d *Def) Views() bool { return d.Encoder != nil && d.Encoder.Views }

// distortion are the hyper-parameters of objectives with views.
var distortion = []optim.Hyper{number("noise", 0.2, 0, 1e6, "deviation of the noise on each input of a view"), number("mask", 0.2, 0, 1, "share of the inputs of a view that become 0")}

// Distort turns the inputs of examples into a view of them, in place.
func (l *Loss) Distort(x []float32) {
	noise, mask, k := l.batch.Float("noise"), l.batch.Float("mask"), l.batch.moment.Own.WithString(View)
	masks := k.With(1)
	for i := range x {
		if x[i] += float32(noise * k.Normal(uint64(i))); masks.Float64(uint64(i)) < mask {
			x[i] = 0
		}
	}
}

// headTensors are those of a linear layer on the features.
func headTensors(features, outputs int) []layout.Tensor {
	return []layout.Tensor{own("head.weight", 0.1, features, outputs), own("head.bias", 0.1, 1, outputs)}
}

// rowsOf are rows lo to hi−1 of a.
func (b *Batch) rowsOf(a tape.Value, lo, hi int) tape.Value { return a.Gather(b.every(lo, 1, hi-lo)) }

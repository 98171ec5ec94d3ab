package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Encoder describes an objective that uses the model as an encoder. The column `logits` then holds features, and
// [Def.Answer] computes class logits from them with the objective's own tensors.
type Encoder struct {
	// Features returns the number of features that the model outputs.
	Features func(v optim.Values) int
	// Views is true if the model sees two augmented views of each example (see [Loss.Distort]). The features of the
	// second view are in the column [View]. The job's shadow model and the model in objective.past also see both views,
	// and produce the columns [OfShadow] and [OfPast], with all first views before the second views.
	Views bool
	// Queue returns the length of the column [Memory], which is then a queue and not one entry per example. The length
	// 0 disables the memory. If Queue is nil, the memory has one entry per example.
	Queue func(v optim.Values) int
}

// These are the names of the extra columns of objectives with [Encoder.Views].
const (
	View     = "view"
	OfShadow = "of_shadow"
	OfPast   = "of_past"
)

// Views reports whether the model sees two augmented views of each example.
func (d *Def) Views() bool { return d.Encoder != nil && d.Encoder.Views }

// distortion are the hyper-parameters of objectives with views.
var distortion = []optim.Hyper{number("noise", 0.2, 0, 1e6, "deviation of the noise on each input of a view"), number("mask", 0.2, 0, 1, "share of the inputs of a view that become 0")}

// Distort augments the inputs x in place: it adds Gaussian noise and sets random elements to zero.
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

package train

import "tributary/layout"

// Near is a surrogate [Loss] that approximates one batch's cross-entropy around fixed logits f₀. With g the gradient of
// cross-entropy at f₀, the loss at the logits f is the mean over the examples of
//
//	rate·⟨g, f⟩ + ‖f − f₀‖²
//
// Only [Near.Hold] reads the labels, so many optimizer steps can reuse one batch, which helps if examples are costly.
type Near struct {
	rate float64
	f, g []float32
}

// Hold fixes the approximation: it stores scores as f₀, computes the gradient g at f₀ for the labels y, and stores
// rate. It returns the mean cross-entropy at f₀.
func (l *Near) Hold(rate float64, scores []float32, y []int32) (loss float64) {
	l.rate, l.f = rate, append(l.f[:0], scores...)
	l.g = append(l.g[:0], scores...)
	loss, _ = crossEntropy(scores, y, len(scores)/max(1, len(y)), l.g, 1)
	return loss / float64(max(1, len(y)))
}

// Value returns the approximate loss of n examples whose logits are in scores. Unless the argument by is nil, Value
// overwrites it with the gradient with respect to scores.
func (l *Near) Value(scores, by []float32, n int) (sum float64) {
	for i, f := range scores {
		g, d := float64(l.rate*float64(l.g[i])), float64(f)-float64(l.f[i])
		sum += float64(g*float64(f)) + float64(d*d)
		if by != nil {
			by[i] = float32((g + 2*d) / float64(n))
		}
	}
	return sum / float64(n)
}

// Tensors returns nil, because this loss has no parameters of its own.
func (*Near) Tensors() []layout.Tensor { return nil }

// Answer leaves the scores unchanged.
func (*Near) Answer(_, _ []float32) {}

// Take returns the loss of the scores in s and writes its derivatives to s.ByScores. It uses only the number of labels
// in y.
func (l *Near) Take(y []int32, s *Scored) float64 { return l.Value(s.Scores, s.ByScores, len(y)) }

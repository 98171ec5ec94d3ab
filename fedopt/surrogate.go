package fedopt

// surrogate takes a local step by [LocalWork.Surrogate] smaller ones on what stands for the
// loss near the scores at w ([Round.Near]): S, with gradient g. Each goes as far along −g as
//
//	S(w − s·g) ≤ S(w) − ½·s·‖g‖²
//
// allows, where s begins at r.Growth times the last one, at first 1, and shrinks by a tenth.
//
// Lavington et al., "Target-based Surrogates for Stochastic Optimization", ICML 2023,
// Algorithm 1, arXiv:2302.02607.
func (t *Trainer[T]) surrogate(r *Round[T], step int, w []T) (loss float64) {
	loss = r.Hold(step, w)
	size := 1.0
	for range t.o.Surrogate {
		here, norm := r.Near(w, t.g), 0.0
		for _, g := range t.g {
			norm += float64(g) * float64(g)
		}
		for size *= r.Growth; size >= leastStep; size *= 0.9 {
			for i, g := range t.g {
				t.tried[i] = w[i] - T(T(size)*g)
			}
			if r.Near(t.tried, nil) <= here-float64(0.5*size*norm) {
				copy(w, t.tried)
				break
			}
		}
	}
	return loss
}

// leastStep ends a line search, whose gradient is then 0 but for rounding.
const leastStep = 1e-6

package aggregate

import (
	"math"
	"sort"

	"tributary/internal/base/vec"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "rda",
		Doc:     "radial-directional averaging: the mean direction, with the mean norm",
		Paper:   "Douillard et al., Decoupled DiLoCo, 2026, arXiv:2604.21428",
		Formula: "r·u/‖u‖ with r = Σ wᵢ·‖gᵢ‖ and u = Σ wᵢ·gᵢ/‖gᵢ‖, where wᵢ are the weights of the mean.",
		Notes: []string{
			"Assumes that updates are nearly orthogonal, so that their mean shrinks with their number.",
			"By examples the default, for both means.",
			"Not against a single wrong rank.",
			"Differs: Where the directions cancel, the result is 0.",
		},
		By: ByExamples,
		Hypers: []optim.Hyper{
			{Name: "by_tensor", Default: false, Doc: "norms of each tensor, or of a fragment's part of it, in place of one over all that a step updates; new jobs with fragments set it"},
		},
		New32: newRDA[float32],
		New64: newRDA[float64],
	})
}

func newRDA[T optim.Float](v Values) (Rule[T], error) {
	each := v.Bool("by_tensor")
	spec := Spec{Name: "rda", By: v.By, Passes: []Pass{{Sums: Dots, ByTensor: each}}, Combines: each}
	if each {
		return &tensorRDA[T]{solver{spec, solveTensorRDA}}, nil
	}
	return weighted[T]{&solver{spec, func(k *Step) {
		if k.average(); !k.Idle {
			radialDirectional(k.Weights[:k.M], k.Sums[0])
		}
	}}}, nil
}

// tensorRDA has the weights of each tensor in Step.Coef. Step.Weights are the mean's, for losses and buffers.
type tensorRDA[T optim.Float] struct{ solver }

func solveTensorRDA(k *Step) {
	if k.average(); k.Idle {
		return
	}
	for t := range k.Layout.Tensors {
		w := k.Coef[t*k.M:][:k.M]
		copy(w, k.Weights)
		radialDirectional(w, k.Sums[0][t*k.M*(k.M+1)/2:])
		for i := range w { // as in [Solve]
			w[i] = min(w[i], math.MaxFloat32)
		}
	}
}

// Combine implements [Rule]. A span may reach over several tensors.
func (*tensorRDA[T]) Combine(k *Step, s *Span[T]) {
	tensors := k.Layout.Tensors
	t := sort.Search(len(tensors), func(t int) bool { return tensors[t].Offset+tensors[t].Len > s.At })
	for lo := 0; lo < len(s.Out); t++ {
		hi := min(len(s.Out), tensors[t].Offset+tensors[t].Len-s.At)
		s.parts = s.parts[:0]
		for _, x := range s.Rows {
			s.parts = append(s.parts, x[lo:hi])
		}
		vec.Combine(s.Out[lo:hi], s.parts, k.Coef[t*k.M:][:k.M])
		lo = hi
	}
}

// radialDirectional turns the weights of a mean into those of the formula.
func radialDirectional(w []float64, dots Triangle) {
	radius := 0.0
	for i := range w {
		if norm := math.Sqrt(dots.At(i, i)); norm > 0 {
			radius += float64(w[i] * norm)
			w[i] /= norm
		}
	}
	square := 0.0 // of u, which is at most 1
	for i := range w {
		for j := range w {
			square += float64(w[i] * w[j] * dots.At(i, j))
		}
	}
	if square < 1e-12 {
		clear(w)
		return
	}
	for i := range w {
		w[i] = float64(w[i]*radius) / math.Sqrt(square)
	}
}

package train

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/layout"
)

// Rademacher fills dst with z[lo:lo+len(dst)], where z is the given step's vector of random signs. Each element is ±1
// with equal probability, so E[z·zᵀ] = I and z ∘ (H·z) estimates the diagonal of the Hessian H. An element depends only
// on seed, step and its index in the parameter vector, so all ranks and shards see parts of the same z.
//
// Hutchinson, "A stochastic estimator of the trace of the influence matrix",
// Communications in Statistics 18 (1989); Bekas, Kokiopoulou and Saad, "An
// estimator for the diagonal of a matrix", Applied Numerical Mathematics 57
// (2007).
func Rademacher(seed, step uint64, lo int, dst []float32) {
	key := rng.New(seed, "hutchinson").With(step)
	for j := 0; j < len(dst); {
		at := uint64(lo + j)
		bits := key.Uint64(at/64) >> (at % 64) // Each random word gives the signs of 64 elements.
		for range min(64-int(at%64), len(dst)-j) {
			dst[j] = float32(2*int(bits&1) - 1)
			bits >>= 1
			j++
		}
	}
}

// AbsHessian overwrites dst with AdaHessian's estimate of the Hessian's diagonal, |z ∘ (H·z)| = |H·z|. hz is H·z for a
// vector z from [Rademacher]. For convolution weights (four-dimensional tensors) it averages over each kernel's height
// and width, which reduces the estimate's noise: the true diagonal varies little within a kernel.
//
// tensors describes the whole vector, with Offset and Len set. hz and dst have one element for each parameter, and may
// be the same slice.
//
// Yao et al., "AdaHessian", AAAI 2021, arXiv:2006.00719.
func AbsHessian(tensors []layout.Tensor, hz, dst []float32) {
	want("elements of the estimate", len(dst), len(hz))
	for i, v := range hz {
		dst[i] = float32(math.Abs(float64(v)))
	}
	for i := range tensors {
		t := &tensors[i]
		if len(t.Shape) != 4 {
			continue
		}
		averageRuns(dst[t.Offset:t.Offset+t.Len], t.Shape[2]*t.Shape[3])
	}
}

// AverageBlocks replaces each element of a matrix in estimate, the result of [AbsHessian], by the mean of its run of
// block elements. A shorter last run has its own mean. Other tensors stay as they are, and so do all if block is below 2.
func AverageBlocks(tensors []layout.Tensor, block int, estimate []float32) {
	for i := range tensors {
		if t := &tensors[i]; len(t.Shape) == 2 && block > 1 {
			averageRuns(estimate[t.Offset:t.Offset+t.Len], block)
		}
	}
}

// averageRuns replaces each run of n elements by its mean.
func averageRuns(x []float32, n int) {
	for lo := 0; lo < len(x); lo += n {
		run, sum := x[lo:min(lo+n, len(x))], 0.0
		for _, v := range run {
			sum += float64(v)
		}
		fill(run, float32(sum/float64(len(run))))
	}
}

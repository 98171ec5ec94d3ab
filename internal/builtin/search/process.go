package search

import (
	"math"

	"gonum.org/v1/gonum/mat"
)

// Process is a Gaussian process with zero mean. Length is the kernel's length scale, Variance the signal variance, and
// Noise the standard deviation of the observation noise.
type Process struct {
	Kernel                  Kernel
	Length, Variance, Noise float64
	// Distance returns the distance between two points. If it is nil, the Euclidean distance is used.
	Distance func(a, b []float64) float64
}

// Kernel returns the correlation of two points at the distance r, which is measured in length scales.
type Kernel func(r float64) float64

// Matern52 is the Matérn 5/2 kernel (1 + q + q²/3)·e^(−q), with q = √5·r.
func Matern52(r float64) float64 {
	q := math.Sqrt(5) * r
	return (1 + q + q*q/3) * math.Exp(-q)
}

func euclid(a, b []float64) float64 {
	sum := 0.0
	for i := range a {
		sum += (a[i] - b[i]) * (a[i] - b[i])
	}
	return math.Sqrt(sum)
}

func (g *Process) between(a, b []float64) float64 {
	d := g.Distance
	if d == nil {
		d = euclid
	}
	return g.Variance * g.Kernel(d(a, b)/g.Length)
}

// Fitted is a Gaussian process that is conditioned on a set of evaluated points.
type Fitted struct {
	of    *Process
	asked [][]float64
	gram  mat.Cholesky
}

// Fit conditions the process on the points asked, which have been evaluated. It returns nil if their kernel matrix is
// singular, which happens when two points are too close for the noise level.
func (g *Process) Fit(asked [][]float64) *Fitted {
	n := len(asked)
	gram := mat.NewSymDense(n, nil)
	for i := range n {
		for j := i; j < n; j++ {
			gram.SetSym(i, j, g.between(asked[i], asked[j]))
		}
		gram.SetSym(i, i, gram.At(i, i)+g.Noise*g.Noise)
	}
	f := &Fitted{of: g, asked: asked}
	if !f.gram.Factorize(gram) {
		return nil
	}
	return f
}

// Likelihood returns the log marginal likelihood of the values y observed at the fitted points, up to a constant.
func (f *Fitted) Likelihood(y []float64) float64 {
	var w mat.VecDense
	v := mat.NewVecDense(len(y), y)
	if f.gram.SolveVecTo(&w, v) != nil {
		return math.Inf(-1)
	}
	return -(mat.Dot(v, &w) + f.gram.LogDet()) / 2
}

// Posterior returns the posterior mean and variance at the points x. Each element of answers holds one quantity's
// observed values at the fitted points, and gets its own slice of means. The variance includes the noise and is the
// same for all quantities.
func (f *Fitted) Posterior(answers, x [][]float64) (mean [][]float64, variance []float64) {
	n := len(f.asked)
	weights := make([]mat.VecDense, len(answers))
	mean, variance = make([][]float64, len(answers)), make([]float64, len(x))
	for i, y := range answers {
		_ = f.gram.SolveVecTo(&weights[i], mat.NewVecDense(n, y)) // fails only if ill-conditioned, which is no worse than a bad guess
		mean[i] = make([]float64, len(x))
	}
	row := mat.NewVecDense(n, nil)
	var solved mat.VecDense
	for p := range x {
		for i := range n {
			row.SetVec(i, f.of.between(x[p], f.asked[i]))
		}
		_ = f.gram.SolveVecTo(&solved, row)
		variance[p] = max(f.of.Variance-mat.Dot(row, &solved), 0) + f.of.Noise*f.of.Noise
		for i := range answers {
			mean[i][p] = mat.Dot(row, &weights[i])
		}
	}
	return mean, variance
}

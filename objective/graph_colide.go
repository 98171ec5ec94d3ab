package objective

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// NoiseLevels is the name of an optional column that gives the objective colide its noise levels σ. Without it, colide
// estimates them from the batch.
const NoiseLevels = "noise_levels"

func init() {
	Register(Def{
		Name:  "colide",
		Doc:   "learns a graph without cycles over the columns of a table together with their noise, so that one penalty serves all noise levels",
		Paper: "Saboksayr et al., ICLR 2024, arXiv:2310.02895; SAMiatto/colide model.py",
		Formula: `With q_j the mean square of column j of X − X·W, and σ² the mean of q or, heteroscedastic, σ_j² = q_j,

    μ·(Σ (q_j/σ_j + σ_j)/2 + lambda1·Σ|W|) − ln det(s·I − W∘W) + d·ln s

The updates are cut into equal stages; in each the last two terms count ten times more than before, and s is smaller by 0.1.`,
		Notes: []string{
			"Servers take no step back: where W has left the domain of the logarithm, s grows until it is inside. examples/search/orders.go runs the authors' loop with its backtracking.",
			"The authors divide μ by ten and restart Adam. The ratio is the same here, and Adam needs no restart.",
			"σ is that of a rank's batch. A gradient inverts a matrix of d×d.",
		},
		Hypers: graphHypers(number("lambda1", 0.05, 0, inf, "weight of Σ|W|"), optim.Hyper{Name: "heteroscedastic", Default: false, Doc: "a noise level for each column"},
			optim.Hyper{Name: "stages", Default: 4, Min: 1, Max: 8, Doc: "with a growing weight of cycles"}, number("mu", 1, 0, inf, "weight of the fit"), number("s", 1, 0.1, inf, "of the first stage")),
		Problem: graphProblem(0.01, func(b *Batch) tape.Value { return b.Get("effects") }), Flat: true, Unweighted: true,
		Own: func(v optim.Values, _ int) []layout.Tensor {
			return []layout.Tensor{own("effects", 0, Width(v), Width(v))}
		},
		Loss: func(b *Batch) tape.Value {
			w, stages := b.Get("effects"), float64(b.Hyper.Int("stages"))
			stage, sigma := min(math.Floor(b.moment.Stage.done()*stages), stages-1), b.noiseLevels()
			if b.Has(NoiseLevels) {
				sigma = b.Get(NoiseLevels)
			}
			score := b.unexplained(w).Div(sigma).Add(sigma).Sum().Scale(0.5).Add(w.Abs().Sum().Scale(b.Float("lambda1")))
			s := max(0.1, b.Float("s")-stage/10)
			h, slope, inside := Cyclicity(w.Data(), w.Rows(), s)
			for ; !inside && s < math.MaxFloat32; h, slope, inside = Cyclicity(w.Data(), w.Rows(), s) {
				s *= 1.5
			}
			cycles := steered(b.tape.Number(h), w.Mul(b.tape.Matrix(w.Rows(), w.Rows(), slope)).Sum())
			return score.Scale(b.Float("mu")).Add(cycles.Scale(math.Pow(10, stage)))
		},
	})
}

// noiseLevels is the σ that fits the batch best, without a gradient.
func (b *Batch) noiseLevels() tape.Value {
	q := b.unexplained(b.Get("effects").Detach())
	if !b.Hyper.Bool("heteroscedastic") {
		q = q.Mean()
	}
	return q.Plus(1e-100).Sqrt()
}

// NoiseLevels returns the noise levels σ that the objective colide uses for the current batch.
func (l *Loss) NoiseLevels() []float64 { return slices.Clone(l.batch.noiseLevels().Data()) }

// Cyclicity returns the acyclicity penalty h = −ln det(s·I − W∘W) + d·ln s and its gradient. h is 0 only if the d×d
// weighted adjacency matrix w has no cycle. inside reports whether w is in the domain where that holds.
//
// Bello et al., "DAGMA", NeurIPS 2022, arXiv:2209.08037.
func Cyclicity(w []float64, d int, s float64) (h float64, grad []float64, inside bool) {
	m := make([]float64, len(w))
	for i, x := range w {
		if m[i] = -float64(x * x); i%(d+1) == 0 {
			m[i] += s
		}
	}
	for k := range d { // Gauss-Jordan in place: in the domain all pivots are positive
		row, pivot := m[k*d:][:d], m[k*d+k]
		h, row[k] = h-math.Log(pivot/s), 1
		for j := range row {
			row[j] /= pivot
		}
		for i := range d {
			if factor := m[i*d+k]; i != k {
				m[i*d+k] = 0
				for j, x := range row {
					m[i*d+j] -= float64(factor * x)
				}
			}
		}
	}
	grad = make([]float64, len(w))
	for i, x := range w {
		grad[i] = 2 * x * m[i%d*d+i/d]
	}
	return h, grad, slices.Min(m) >= -1e-6 && h-h == 0
}

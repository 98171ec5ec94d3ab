package aggregate

import (
	"math"

	"tributary/internal/base/portable"
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "m_config",
		Doc:     "config of running averages, one per rank, with Adam's scaling: ranks may take turns",
		Paper:   "Liu, Chu and Thuerey, ConFIG, ICLR 2025, arXiv:2408.11104, algorithm 1",
		Formula: aboutConfig.formula,
		Notes:   aboutConfig.notes,
		Hypers: []optim.Hyper{
			{Name: "betas", Default: optim.Pair{0.9, 0.999}, Max: optim.Below1, Doc: "decay of the averages and of the squares"},
			{Name: "eps", Default: 1e-8, Min: 1e-30, Max: 1, Doc: "added to the root of the squares"},
		},
		New32: newMConfig[float32],
		New64: newMConfig[float64],
	})
}

// mConfig keeps an average mᵢ per rank. With c the [configDirection] of the
// averages, corrected for their start, and f = c·(1 − β₁ᵗ), it finds the gradient
// that one average would have needed, and scales c as Adam does:
//
//	g = (f − β₁·f′)/(1 − β₁),  s ← β₂·s + (1 − β₂)·g²,  out = c/(√(s/(1 − β₂ᵗ)) + eps)
//
// Until every rank has contributed the result is 0. An update rule without moments
// of its own goes with it. The state has how often each rank contributed, and t.
type mConfig[T optim.Float] struct {
	spec        Spec
	ranks       int
	b1, b2, eps float64
}

func newMConfig[T optim.Float](v Values) (Rule[T], error) {
	r := &mConfig[T]{ranks: v.Ranks, eps: v.Float("eps")}
	r.b1, r.b2 = v.Pair("betas")
	r.spec = Spec{Name: "m_config", Passes: []Pass{{Sums: Dots}}, State: v.Ranks + 1, Combines: true,
		Slots: []Slot{{Name: "average", ByRank: true, Summed: true}, {Name: "direction"}, {Name: "square"}},
		Coef:  func(int) int { return v.Ranks + 2 }}
	return r, nil
}

// Spec returns the description of the aggregation rule.
func (r *mConfig[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. k.Coef has what each average counts in c, and both
// corrections, which are 0 until there is a c.
func (r *mConfig[T]) Solve(k *Step) {
	k.average() // of losses
	for i := range k.M {
		k.Next[k.Rows[i].Rank]++
	}
	for _, times := range k.Next[:r.ranks] {
		if times == 0 {
			return
		}
	}
	k.Next[r.ranks]++
	// Each average, corrected, as a combination of the rows and the old averages.
	all := Triangle(k.Sums[0]).matrix(len(k.Rows) + r.ranks)
	of := make([][]float64, r.ranks)
	correct := make([]float64, r.ranks)
	for i := range of {
		of[i] = make([]float64, len(all))
		correct[i] = 1 / (1 - portable.Pow(r.b1, k.Next[i]))
		of[i][len(k.Rows)+i] = correct[i]
	}
	for i := range k.M {
		rank := k.Rows[i].Rank
		of[rank][len(k.Rows)+rank] = float64(of[rank][len(k.Rows)+rank] * r.b1)
		of[rank][i] = float64((1 - r.b1) * correct[rank])
	}
	g := solve.NewMatrix(r.ranks)
	for i := range g {
		product := all.Times(of[i])
		for j := range i + 1 {
			g[i][j] = solve.Dot(product, of[j])
			g[j][i] = g[i][j]
		}
		g[i][i] = max(0, g[i][i])
	}
	ones := make([]float64, r.ranks)
	for i := range ones {
		ones[i] = 1
	}
	y := configDirection(g, ones)
	scale := 0.0
	if square := g.Quad(y); square > 0 {
		scale = solve.Sum(g.Times(y)) / square
	}
	for i := range y {
		k.Coef[i] = float64(y[i] * scale * correct[i])
	}
	k.Coef[r.ranks] = 1 - portable.Pow(r.b1, k.Next[r.ranks])
	k.Coef[r.ranks+1] = 1 - portable.Pow(r.b2, k.Next[r.ranks])
}

// Combine updates the gradient average of each contributing rank, and writes a weighted sum of all ranks' averages,
// scaled as in Adam, to s.Out.
func (r *mConfig[T]) Combine(k *Step, s *Span[T]) {
	clear(s.Out)
	if len(s.Slots) == 0 {
		return
	}
	average, next := s.Slots[0], s.Next[0]
	for i := range average {
		copy(next[i], average[i])
	}
	for i := range k.M {
		m := next[k.Rows[i].Rank]
		for j, x := range s.Rows[i] {
			m[j] = T(float64(r.b1*float64(m[j])) + float64((1-r.b1)*float64(x)))
		}
	}
	copy(s.Next[1][0], s.Slots[1][0])
	copy(s.Next[2][0], s.Slots[2][0])
	c1, c2 := k.Coef[r.ranks], k.Coef[r.ranks+1]
	if c1 == 0 {
		return
	}
	direction, square := s.Next[1][0], s.Next[2][0]
	for j := range s.Out {
		c := 0.0
		for i, m := range next {
			c += float64(k.Coef[i] * float64(m[j]))
		}
		f := float64(c * c1)
		g := (f - float64(r.b1*float64(direction[j]))) / (1 - r.b1)
		v := float64(r.b2*float64(square[j])) + float64((1-r.b2)*g*g)
		direction[j], square[j] = T(f), T(v)
		s.Out[j] = T(c / (math.Sqrt(v/c2) + r.eps))
	}
}

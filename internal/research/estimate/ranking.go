package estimate

import (
	"math"

	"tributary/layout"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:  "ranking",
		Doc:   "a direction from the order of some probes, for losses that can be compared and not measured",
		Paper: "Tang, Rybin and Chang, Zeroth-Order Optimization Meets Human Feedback, ICLR 2024, arXiv:2303.03751; TZW1998/Taming-Stable-Diffusion-with-Human-Ranking-Feedback optimizer.py",
		Formula: `Of m probes x + mu·z the k best are ranked. With E = k·(k−1)/2 + k·(m−k) pairs of a better and a worse one,

    −Σ v·z/E   with v = m − 1 − 2·r for rank r, from 0, and v = −k for those without

With line_points L above 0 the rank seeks the best of a line itself. D is the mean of mu·Σ v·z/E with v = m − 2·r, over the steps since one succeeded, and the candidates are

    x + eta·2⁻ʲ·D for j from 0 to L − 1, the best probe, x

What is pushed leads from the best of them to x, so that sgd with rate 1 goes there.`,
		Notes: []string{
			"The value of the loss has no influence, only its order: any rising function of it gives the same steps.",
			"With a line search and several ranks each searches for itself, and the model takes the mean of their steps.",
			"v with a line search is that of the published code; its sum is not 0.",
		},
		Hypers: append(drawn("probes", 16, "random probes of each rank and step"),
			optim.Hyper{Name: "best", Default: 0, Min: 0, Max: MaxVectors, Doc: "how many of them are ranked; 0: all"},
			number("mu", 0.01, 1e-12, inf, "how far away probes are"),
			optim.Hyper{Name: "line_points", Default: 0, Min: 0, Max: 64, Doc: "points of the line search; 0: none"},
			number("eta", 1, 0, inf, "length of its first step, in directions")),
		New: func(v optim.Values) (Method, error) {
			r := ranking{m: v.Int("probes"), k: v.Int("best"), mu: v.Float("mu"), line: v.Int("line_points"), eta: v.Float("eta")}
			if r.k == 0 {
				r.k = r.m
			}
			if r.k > r.m || r.m < 2 {
				return Method{}, &optim.HyperError{Rule: "ranking", Name: "best", Text: "best: want at least two probes, and not more that are ranked"}
			}
			m := Method{Weigh: r.weigh, Vectors: r.m, Kind: kindOf(v), Losses: func(int, int) int { return r.m }}
			if r.line > 0 {
				m.Weigh, m.Vectors, m.Move = nil, 0, r.move
				m.State = func(tensors []layout.Tensor) int { return 1 + total(tensors) }
				m.Losses = func(int, int) int { return r.m + r.line + 1 }
			}
			return m, nil
		},
	})
}

// total is how many parameters tensors have.
func total(tensors []layout.Tensor) int {
	if len(tensors) == 0 {
		return 0
	}
	last := &tensors[len(tensors)-1]
	return last.Offset + last.Len
}

type ranking struct {
	m, k, line int
	mu, eta    float64
}

// pairs is how many comparisons the ranks of k probes among m say.
func (r *ranking) pairs() float64 { return float64(r.k*(r.k-1)/2 + r.k*(r.m-r.k)) }

// values overwrites losses with what each probe weighs: top − 2·rank.
func (r *ranking) values(losses []float64, top int) {
	order := ordered(losses)
	for place, i := range order {
		if losses[i] = float64(top-2*place) / r.pairs(); place >= r.k {
			losses[i] = float64(-r.k) / r.pairs()
		}
	}
}

func (r *ranking) weigh(a LossSurface, _ *Step) (w []float64, loss float64) {
	w = make([]float64, r.m)
	for i := range w {
		w[i] = a.Loss(i, r.mu)
	}
	if loss = mean(w); !finite(loss) {
		return make([]float64, r.m), loss
	}
	r.values(w, r.m-1)
	for i := range w {
		w[i] = -w[i]
	}
	return w, loss
}

// mean returns the mean of the finite losses, or infinity if there are none.
func mean(losses []float64) float64 {
	sum, n := 0.0, 0.0
	for _, l := range losses {
		if finite(l) {
			sum, n = sum+l, n+1
		}
	}
	if n == 0 {
		return inf
	}
	return sum / n
}

// move keeps how many steps have failed since the last success, and the mean direction of them.
func (r *ranking) move(p *Point) float64 {
	losses, z, x := make([]float64, r.m), make([]float64, len(p.X)), make([]float64, len(p.X))
	probe := func(i int) {
		p.Own.Vector(z, i)
		for j := range x {
			x[j] = p.X[j] + r.mu*z[j]
		}
	}
	for i := range losses {
		probe(i)
		losses[i] = p.Loss(x)
	}
	best := ordered(losses)[0]
	least := worst(losses[best])
	if !finite(least) {
		clear(p.Grad)
		return least
	}
	r.values(losses, r.m)
	n, d := p.State[0], p.State[1:]
	for j := range d {
		d[j] *= n / (n + 1)
	}
	for i, v := range losses {
		p.Own.Vector(z, i)
		for j := range d {
			d[j] += v * r.mu * z[j] / (n + 1)
		}
	}
	p.State[0]++

	here := p.Loss(p.X)
	chosen := -1
	lowest := inf
	along := func(j int) {
		for i := range x {
			x[i] = p.X[i] + r.eta*math.Ldexp(1, -j)*d[i]
		}
	}
	for j := range r.line {
		along(j)
		if l := worst(p.Loss(x)); l < lowest {
			lowest, chosen = l, j
		}
	}
	if least < lowest {
		lowest, chosen = least, r.line
	}
	switch {
	case worst(here) < lowest || chosen < 0:
		clear(p.Grad)
		return here
	case chosen == r.line:
		probe(best)
	default:
		along(chosen)
	}
	for i := range x {
		p.Grad[i] = p.X[i] - x[i]
	}
	clear(p.State)
	return here
}

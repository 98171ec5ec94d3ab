package estimate

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:  "coordinates",
		Doc:   "finite differences, parameter by parameter, which the ranks share out",
		Paper: "Chen et al., DeepZero, ICLR 2024, arXiv:2310.02025; OPTML-Group/DeepZero algorithm/zoo/gradient_estimate.py, algorithm/prune",
		Formula: `For each parameter k that no mask drops, at one of the ranks,

    g_k = (f(x + mu·e_k) − f(x))/mu

and 0 for all others; the sum over ranks is the estimate. Every interval epochs a new mask drops a share of each weight matrix at random, biases never: sparsity, or with scores more where the loss suffers least. Scores are taken once, at the first step, from two estimates along probes random directions u of length 1 in each matrix:

    g0 = mean of u·(f(x + mu·u) − f(x)),  g1 the same at x + mu·g0,  score = −x·(g1 − g0)/mu

The share sparsity of all weights with the least |score| says how much of each matrix is dropped from then on.`,
		Notes: []string{
			"A step takes as many losses as there are parameters left, shared out among the ranks: for thousands of parameters, not for millions.",
			"Weight decay moves masked parameters, too.",
			"The published code of the scores moves the model with every probe, which it restores from a view of the same memory. Here it stays.",
		},
		Hypers: []optim.Hyper{
			number("mu", 5e-3, 0, inf, "how far away losses are taken; 0: as far as the learning rate"),
			number("sparsity", 0, 0, optim.Below1, "share of the weights that masks drop"),
			{Name: "interval", Default: 5, Min: 1, Max: 1 << 30, Doc: "epochs that a mask lasts"},
			{Name: "scores", Default: false, Doc: "drop more where the loss suffers least"},
			{Name: "probes", Default: 192, Min: 1, Max: MaxVectors, Doc: "random directions of each estimate for the scores"},
		},
		New: func(v optim.Values) (Method, error) {
			c := coordinates{mu: v.Float("mu"), sparsity: v.Float("sparsity"), interval: uint64(v.Int("interval"))}
			m := Method{Join: "sum", Move: c.move, Losses: func(params, ranks int) int {
				return 1 + int(math.Ceil((1-c.sparsity)*float64(params)/float64(ranks)))
			}}
			if v.Bool("scores") {
				c.probes = v.Int("probes")
				m.Kind = 1
				m.State = func(tensors []layout.Tensor) int { return 1 + len(tensors) }
			}
			return m, nil
		},
	})
}

type coordinates struct {
	mu, sparsity float64
	interval     uint64
	probes       int // of scores; 0: there are none
}

func (c *coordinates) step(p *Point) float64 {
	if c.mu == 0 {
		return p.Rate
	}
	return c.mu
}

func (c *coordinates) move(p *Point) float64 {
	return differences(p, c.step(p), c.mask(p))
}

// differences overwrites the gradient with the differences that are the rank's.
func differences(p *Point, mu float64, dropped []bool) (loss float64) {
	loss = p.Loss(p.X)
	x, turn := slices.Clone(p.X), 0
	for k := range x {
		p.Grad[k] = 0
		if dropped != nil && dropped[k] {
			continue
		}
		if turn++; turn%p.Ranks != p.Rank {
			continue
		}
		x[k] += mu
		if g := (p.Loss(x) - loss) / mu; finite(g) {
			p.Grad[k] = g + 0 // no −0, which sums of several ranks do not have
		}
		x[k] = p.X[k]
	}
	return loss
}

// mask says which parameters have no gradient now; nil: all have one.
func (c *coordinates) mask(p *Point) []bool {
	if c.sparsity == 0 {
		return nil
	}
	if c.probes > 0 && p.State[0] == 0 {
		p.State[0] = 1
		copy(p.State[1:], shares(p.Tensors, scores(p, c.probes, c.step(p)), c.sparsity))
	}
	dropped := make([]bool, len(p.X))
	for i, t := range p.Tensors {
		if !isWeight(&t) {
			continue
		}
		share := c.sparsity
		if c.probes > 0 {
			share = p.State[1+i]
		}
		order := make([]int, t.Len)
		p.All.Perm(order, int(p.Epoch/c.interval)*len(p.Tensors)+i)
		for _, j := range order[:int(math.Round(share*float64(t.Len)))] {
			dropped[t.Offset+j] = true
		}
	}
	return dropped
}

// isWeight reports whether masks reach a tensor: no bias.
func isWeight(t *layout.Tensor) bool { return len(t.Shape) > 1 }

// scores are those of ZO-GraSP: how much the loss suffers without each weight, 0 for biases.
func scores(p *Point, probes int, mu float64) []float64 {
	g0 := slopes(p, p.X, 0, probes, mu)
	moved := slices.Clone(p.X)
	for i, g := range g0 {
		moved[i] += mu * g
	}
	s := slopes(p, moved, probes, probes, mu)
	for i := range s {
		s[i] = -p.X[i] * (s[i] - g0[i]) / mu
	}
	return s
}

// slopes estimates the gradient at x along random directions from number first on, of length 1
// in each weight and 0 in biases. It is the estimate times mu.
func slopes(p *Point, x []float64, first, probes int, mu float64) []float64 {
	g, u, moved, here := make([]float64, len(x)), make([]float64, len(x)), make([]float64, len(x)), p.Loss(x)
	for i := range probes {
		p.All.Vector(u, first+i)
		for _, t := range p.Tensors {
			z := u[t.Offset : t.Offset+t.Len]
			if !isWeight(&t) {
				clear(z)
				continue
			}
			unit := 1 / (length(z) + tiny)
			for j := range z {
				z[j] *= unit
			}
		}
		for j := range x {
			moved[j] = x[j] + mu*u[j]
		}
		if d := (p.Loss(moved) - here) / float64(probes); finite(d) {
			for j := range g {
				g[j] += u[j] * d
			}
		}
	}
	return g
}

func length(x []float64) float64 {
	sum := 0.0
	for _, v := range x {
		sum += v * v
	}
	return math.Sqrt(sum)
}

// shares are those of each tensor among the share of all weights with the least scores.
func shares(tensors []layout.Tensor, scores []float64, share float64) []float64 {
	dropped := least(tensors, scores, share)
	out := make([]float64, len(tensors))
	for i, t := range tensors {
		n := 0
		for _, d := range dropped[t.Offset : t.Offset+t.Len] {
			if d {
				n++
			}
		}
		out[i] = float64(n) / float64(max(1, t.Len))
	}
	return out
}

// least marks the share of all weights with the least magnitude of their scores.
func least(tensors []layout.Tensor, scores []float64, share float64) []bool {
	var all []int
	for _, t := range tensors {
		for j := range t.Len {
			if isWeight(&t) {
				all = append(all, t.Offset+j)
			}
		}
	}
	slices.SortStableFunc(all, func(i, j int) int {
		switch a, b := math.Abs(scores[i]), math.Abs(scores[j]); {
		case a < b:
			return -1
		case a > b:
			return 1
		}
		return 0
	})
	dropped := make([]bool, len(scores))
	for _, i := range all[:int(math.Round(share*float64(len(all))))] {
		dropped[i] = true
	}
	return dropped
}

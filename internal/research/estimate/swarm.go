package estimate

import (
	"math"
	"slices"
)

// What a rank keeps of its particles: how many there are, the epoch that they are in, their
// spread when it began, the last consensus, then the particles.
const (
	keptCount = iota
	keptEpoch
	keptSpread
	swarmHead
)

// still is how little a consensus moves that stands still.
const still = 1e-5

// move lets the particles take a step, and leads x to their consensus.
func (s *swarm) move(p *Point) float64 {
	size := len(p.X)
	last, xs := p.State[swarmHead:swarmHead+size], make([][]float64, s.n)
	for i := range xs {
		xs[i] = p.State[swarmHead+(1+i)*size:][:size]
	}
	if p.State[keptCount] == 0 {
		p.State[keptCount], p.State[keptEpoch] = float64(s.n), float64(p.Epoch)
		for i, x := range xs {
			p.Own.Vector(x, i)
			for j := range x {
				x[j] = p.X[j] + s.sigma*x[j]
			}
		}
		p.State[keptSpread] = spread(xs)
	}
	xs = xs[:int(p.State[keptCount])]
	if e := float64(p.Epoch); e > p.State[keptEpoch] {
		if s.reduction {
			order := make([]int, len(xs))
			p.Own.Perm(order, 1)
			share, n := s.reduce(xs, p.State[keptSpread], order)
			xs = xs[:n]
			p.State[keptCount], p.State[keptSpread] = float64(n), share
		}
		p.State[keptEpoch] = e
	}
	order := make([]int, len(xs))
	p.Own.Perm(order, 0)
	drawn := s.n // vectors so far
	next := func(dst []float64) {
		p.Own.Vector(dst, drawn)
		drawn++
	}
	sigma, alpha := s.cooled(p.Epoch)
	c, loss := s.step(xs, last, order, sigma, alpha, p.Loss, func(dst []float64, _, _ int) { next(dst) })
	for i := range c {
		p.Grad[i] = p.X[i] - c[i]
	}
	return loss
}

// cooled returns sigma and alpha after the given number of epochs of cooling, or their initial values if cooling is
// off.
func (s *swarm) cooled(epochs uint64) (sigma, alpha float64) {
	if !s.cooling {
		return s.sigma, s.alpha
	}
	return s.sigma / math.Log2(float64(epochs)+2), min(s.alpha*math.Pow(2, float64(epochs)), 1e15)
}

// step brings the particles into the given order, moves them once, group by group, and returns
// the consensus of all and their soft minimum. last is the consensus of the group before and
// becomes that of the last one. normal overwrites a vector with normal numbers for particle i of
// those that a group moves, or, where it has stood still, for −1−i of all.
func (s *swarm) step(xs [][]float64, last []float64, order []int, sigma, alpha float64,
	loss func([]float64) float64, normal func(dst []float64, group, particle int)) (c []float64, soft float64) {
	size := len(last)
	reorder(xs, order)
	var at [][]float64 // the consensus of each group
	var softs []float64
	losses, z := make([]float64, s.batch), make([]float64, size)
	for g := 0; g*s.batch < len(xs); g++ {
		group := xs[g*s.batch : (g+1)*s.batch]
		for i, x := range group {
			losses[i] = loss(x)
		}
		w, l := Weights(losses, alpha)
		c := combine(group, w)
		at, softs = append(at, c), append(softs, l)
		if s.all {
			group = xs
		}
		for i, x := range group {
			normal(z, g, i)
			s.drift(x, c, z, sigma, loss)
		}
		moved := 0.0
		for i := range c {
			moved = max(moved, math.Abs(c[i]-last[i]))
		}
		if moved < still {
			for m, x := range xs {
				normal(z, g, -1-m)
				for i := range x {
					x[i] += sigma * math.Sqrt(s.dt) * z[i]
				}
			}
		}
		copy(last, c)
	}
	w, soft := Weights(softs, alpha)
	return combine(at, w), soft
}

// combine is the weighted sum of vectors.
func combine(xs [][]float64, w []float64) []float64 {
	c := make([]float64, len(xs[0]))
	for i, f := range w {
		for j, v := range xs[i] {
			c[j] += f * v
		}
	}
	return c
}

// reorder moves the numbers of particle order[i] to place i.
func reorder(xs [][]float64, order []int) {
	from := make([][]float64, len(xs))
	for i, x := range xs {
		from[i] = slices.Clone(x)
	}
	for i, m := range order {
		copy(xs[i], from[m])
	}
}

// drift moves a particle towards c, and by the noise z.
func (s *swarm) drift(x, c, z []float64, sigma float64, loss func([]float64) float64) {
	f := 1.0
	switch s.correction {
	case "heaviside":
		if !(worst(loss(x)) > worst(loss(c))) {
			f = 0
		}
	case "smooth":
		f = 0.5 + 0.5*math.Tanh((worst(loss(x))-worst(loss(c)))/1e-3)
	}
	d := make([]float64, len(x))
	for i := range x {
		d[i] = f * (x[i] - c[i])
	}
	far := length(d)
	for i := range x {
		size := math.Abs(d[i])
		if s.isotropic {
			size = far
		}
		x[i] += -s.lambda*s.dt*d[i] + sigma*math.Sqrt(s.dt)*size*z[i]
	}
}

// reduce removes particles at the end of an epoch: what stays are those that come first in
// order, in that order. It returns their spread and their number.
func (s *swarm) reduce(xs [][]float64, before float64, order []int) (after float64, n int) {
	after = spread(xs)
	share := s.share(before, after)
	if !(share < 1) {
		return after, len(xs)
	}
	reorder(xs, order)
	return after, int(math.Ceil(float64(len(xs)/s.batch)*share)) * s.batch
}

// share is how many of the particles stay after an epoch.
func (*swarm) share(before, after float64) float64 {
	return min(max(0.8, (0.2*after+0.8*before)/before), 1)
}

// spread is the length of the variances of all coordinates.
func spread(xs [][]float64) float64 {
	n, v := float64(len(xs)), make([]float64, len(xs[0]))
	for j := range v {
		mean := 0.0
		for _, x := range xs {
			mean += x[j] / n
		}
		for _, x := range xs {
			v[j] += (x[j] - mean) * (x[j] - mean) / n
		}
	}
	return length(v)
}

package search

import (
	"math"
	"slices"
)

// Swarm is the state of a particle swarm optimization within a box. Each particle is attracted to its own best point,
// with the weight Own, and to the best point of the swarm, with the weight Common.
type Swarm struct {
	Inertia, Own, Common float64
	Most                 float64 // maximum speed along each dimension
	Low, High            float64 // bounds of every coordinate
	Particles            []Particle
	Best                 []float64 // best point that any particle has found
	BestValue            float64
}

// Particle is a member of a [Swarm]: its position X, its velocity, and the best point that it has found.
type Particle struct {
	X, Velocity, Best []float64
	BestValue         float64
}

// NewSwarm returns a swarm in the unit cube with the default coefficients. Particle i starts at x[i] with velocity[i].
func NewSwarm(x, velocity [][]float64) *Swarm {
	s := &Swarm{Inertia: 0.7298, Own: 1.49618, Common: 1.49618, Low: 0, High: 1, BestValue: math.Inf(1)}
	for i := range x {
		s.Particles = append(s.Particles, Particle{X: slices.Clone(x[i]), Velocity: slices.Clone(velocity[i]), BestValue: math.Inf(1)})
	}
	return s
}

// Observe records the cost values[i] of each particle's current position, and updates the best points of the particles
// and of the swarm. A best point is replaced only by a strictly better one.
func (s *Swarm) Observe(values []float64) {
	for i, v := range values {
		p := &s.Particles[i]
		if v < p.BestValue {
			p.BestValue, p.Best = v, slices.Clone(p.X)
		}
		if v < s.BestValue {
			s.BestValue, s.Best = v, slices.Clone(p.X)
		}
	}
}

// Move updates the velocity and position of every particle. own and common hold the random factors r₁ and r₂ for each
// particle and dimension. A particle stops at the border of the box and keeps its velocity.
//
//	v ← clip(w·v + c₁·r₁·(own best − x) + c₂·r₂·(best of all − x)),  x ← clip(x + v)
//
// Kennedy and Eberhart, "Particle Swarm Optimization", 1995; Clerc and Kennedy, 2002.
func (s *Swarm) Move(own, common [][]float64) {
	for i := range s.Particles {
		p := &s.Particles[i]
		for d, x := range p.X {
			v := s.Inertia * p.Velocity[d]
			if p.Best != nil { // else all its values were infinite
				v += s.Own * own[i][d] * (p.Best[d] - x)
			}
			if s.Best != nil {
				v += s.Common * common[i][d] * (s.Best[d] - x)
			}
			p.Velocity[d] = min(max(v, -s.Most), s.Most)
			p.X[d] = min(max(x+p.Velocity[d], s.Low), s.High)
		}
	}
}

func init() {
	Register(Method{Name: "swarm", Doc: "moves as many particles as there are trials at a time, drawn to the best points that they and all have seen.",
		Paper: "Clerc and Kennedy, \"The Particle Swarm\", IEEE Trans. Evolutionary Computation 6 (2002)",
		Next: func(q *Request) []float64 {
			n, fields := q.Parallel, len(q.Config.Over)
			draw := func(number int, i uint64) []float64 { at := *q; at.Number = number; return at.Draw(i) }
			x, velocity := make([][]float64, n), make([][]float64, n)
			for i := range x {
				x[i], velocity[i] = draw(i, 0), make([]float64, fields)
			}
			s := NewSwarm(x, velocity)
			s.Most = 0.25
			costs := q.costs()
			for first := 0; first+n <= q.Number; first += n { // all moves until now, from what was answered
				values := make([]float64, n)
				for i := range values {
					values[i] = math.Inf(1)
					if a, ok := costs[first+i]; ok {
						values[i], s.Particles[i].X = a.Value, slices.Clone(a.At)
					}
				}
				s.Observe(values)
				for i := range x {
					x[i], velocity[i] = draw(first+n+i, 1), draw(first+n+i, 2)
				}
				s.Move(x, velocity)
			}
			return s.Particles[q.Number%n].X
		}})
}

// costs are the answers by number. What misses a limit costs more than all that keep them.
func (q *Request) costs() map[int]Result {
	all := map[int]Result{}
	for _, a := range q.Answers {
		if !a.Feasible() && !math.IsInf(a.Value, 1) {
			a.Value = 1e30 * (1 + a.missed())
		}
		all[a.Number] = a
	}
	return all
}

package search

import (
	"math"
	"slices"
)

// Neurons trains a network without gradients, with one particle [Swarm] per neuron. A neuron is a row of weights with
// its bias. The method is reconstructed from arXiv:2412.05667, whose code was not available.
type Neurons struct {
	Rows   [][]float64 // current weights of the network, one row per neuron
	Swarms []*Swarm
	// Guard makes Step adopt the best particles one at a time if adopting them all does not lower the loss.
	Guard bool
}

// NewNeurons returns a trainer for the network rows. particles[k] holds the initial positions of the swarm of neuron k.
// All velocities start at zero.
func NewNeurons(rows [][]float64, particles [][][]float64) *Neurons {
	n := &Neurons{Rows: rows, Guard: true}
	for k, x := range particles {
		s := NewSwarm(x, slices.Repeat([][]float64{make([]float64, len(rows[k]))}, len(x)))
		s.Inertia, s.Own, s.Common, s.Most, s.Low, s.High = 0.7, 1.5, 1.5, 0.5, math.Inf(-1), math.Inf(1)
		n.Swarms = append(n.Swarms, s)
	}
	return n
}

// Step runs one iteration. It evaluates loss with each particle substituted into the current network, builds the next
// network from the best particles, and moves all swarms. own and common hold the random factors of [Swarm.Move] for
// each neuron.
func (n *Neurons) Step(loss func(rows [][]float64) float64, own, common [][][]float64) {
	with := func(k int, row []float64) [][]float64 { return slices.Replace(slices.Clone(n.Rows), k, k+1, row) }
	best, least := slices.Clone(n.Rows), loss(n.Rows)
	for k, s := range n.Swarms {
		var values []float64
		for _, p := range s.Particles {
			values = append(values, loss(with(k, p.X)))
		}
		if s.Observe(values); s.Best != nil {
			best[k] = s.Best
		}
		s.Move(own[k], common[k])
	}
	if !n.Guard || loss(best) < least {
		n.Rows = best
		return
	}
	for k, row := range best {
		if l := loss(with(k, row)); l < least {
			n.Rows, least = with(k, row), l
		}
	}
}

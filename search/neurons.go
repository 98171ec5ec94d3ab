package search

import (
	"math"
	"slices"
)

// Neurons trains a network without derivatives by a [Swarm] for each neuron: a row of weights with
// its bias. It is a reconstruction of arXiv:2412.05667, whose code could not be had.
type Neurons struct {
	Rows   [][]float64 // the network
	Swarms []*Swarm
	// Guard puts the best particles in one by one if together they make the network no better.
	Guard bool
}

// NewNeurons returns swarms of the given particles for each row, at rest.
func NewNeurons(rows [][]float64, particles [][][]float64) *Neurons {
	n := &Neurons{Rows: rows, Guard: true}
	for k, x := range particles {
		s := NewSwarm(x, slices.Repeat([][]float64{make([]float64, len(rows[k]))}, len(x)))
		s.Inertia, s.Own, s.Common, s.Most, s.Low, s.High = 0.7, 1.5, 1.5, 0.5, math.Inf(-1), math.Inf(1)
		n.Swarms = append(n.Swarms, s)
	}
	return n
}

// Step judges every particle in the present network by the loss of one batch, assembles the best,
// and moves all; own and common are the random factors of [Swarm.Move] by neuron.
func (n *Neurons) Step(loss func(rows [][]float64) float64, own, common [][][]float64) {
	with := func(k int, row []float64) [][]float64 { return slices.Replace(slices.Clone(n.Rows), k, k+1, row) }
	best, least := slices.Clone(n.Rows), loss(n.Rows)
	for k, s := range n.Swarms {
		var values []float64
		for _, p := range s.Particles {
			values = append(values, loss(with(k, p.X)))
		}
		if s.Judge(values); s.Best != nil {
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

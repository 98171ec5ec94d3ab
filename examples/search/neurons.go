package main

import (
	"math"

	"tributary/internal/builtin/search"
	"tributary/internal/research/net"
	"tributary/tape"
)

// neurons trains a network 2-8-2 on two moons with a swarm for each neuron.
func neurons(r *run) error {
	const hidden, particles, examples = 8, 8, 100
	var x [][]float64
	var y []int
	for i, u := range uniform(seeded(0, 0), examples, 3, 0, 1) {
		side := float64(1 - 2*(i%2))
		x, y = append(x, []float64{side*(math.Cos(math.Pi*u[0])-0.5) + u[1]/5, side*(math.Sin(math.Pi*u[0])-0.25) + u[2]/5, 1}), append(y, i%2)
	}
	var t net.Net
	likelihood := func(rows [][]float64) tape.Value {
		t.Reset()
		return t.Rows(x...).Dot(t.Rows(rows[:hidden]...).T()).Tanh().ConcatCols(t.Full(examples, 1, 1)).
			Dot(t.Rows(rows[hidden:]...).T()).LogSoftmax().GatherCols(y)
	}
	for _, guard := range []bool{true, false} {
		random := seeded(1, 1)
		rows := append(uniform(random, hidden, 3, -1, 1), uniform(random, 2, hidden+1, -1, 1)...)
		each := func(low, high float64) (all [][][]float64) {
			for _, row := range rows {
				all = append(all, uniform(random, particles, len(row), low, high))
			}
			return all
		}
		n := search.NewNeurons(rows, each(-2, 2))
		n.Guard = guard
		for range r.times(60) {
			n.Step(func(rows [][]float64) float64 { return -likelihood(rows).Mean().Float() }, each(0, 1), each(0, 1))
		}
		r.say("guard %-5v training accuracy %.0f %%", guard, 100*likelihood(n.Rows).Step(-math.Ln2).Mean().Float())
	}
	return nil
}

package search

import (
	"slices"

	"tributary/internal/research/net"
	"tributary/internal/test/golden"
)

func replayNeurons(c *golden.Case) {
	in, hidden := c.Inputs, len(c.Inputs.List("w1"))
	n := NewNeurons(slices.Concat(golden.Get[[][]float64](in, "w1"), golden.Get[[][]float64](in, "w2")), golden.Get[[][][]float64](in, "particles"))
	for _, s := range n.Swarms {
		n.Guard, s.Inertia, s.Own, s.Common, s.Most = in.Bool("guard"), in.Float("w"), in.Float("c1"), in.Float("c2"), in.Float("vmax")
	}
	var t net.Net
	x, y := t.Rows(golden.Get[[][]float64](in, "X")...), golden.Get[[]int](in, "y")
	ones := t.Full(len(y), 1, 1)
	for _, step := range c.Steps {
		n.Step(func(rows [][]float64) float64 {
			scores := x.ConcatCols(ones).Dot(t.Rows(rows[:hidden]...).T()).Tanh().ConcatCols(ones).Dot(t.Rows(rows[hidden:]...).T())
			return -scores.LogSoftmax().GatherCols(y).Gather(golden.Get[[]int](step.Inputs, "rows")).Mean().Float()
		}, golden.Get[[][][]float64](step.Inputs, "r1"), golden.Get[[][][]float64](step.Inputs, "r2"))
		var particles [][]float64
		for _, s := range n.Swarms {
			for _, p := range s.Particles {
				particles = append(particles, p.X)
			}
		}
		c.Near(step.Expect, "w1", n.Rows[:hidden])
		c.Near(step.Expect, "w2", n.Rows[hidden:])
		c.NearFlat(step.Expect, "particles", particles)
	}
}

package main

import (
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/test/golden"
)

func TestGolden(t *testing.T) {
	list, rows := golden.Get[[]float64], golden.Get[[][]float64]
	golden.Objective(t, "../..", "lure", func(c *golden.Case) {
		v := lure(c.Inputs.Int("pool"), list(c.Inputs, "q"))
		c.Near(c.Expect, "weights", v)
		c.Near(c.Expect, "value", floats.Dot(v, list(c.Inputs, "losses"))/float64(len(v)))
	})
	golden.Objective(t, "../..", "dao", func(c *golden.Case) {
		in := c.Inputs
		m := &softmax{classes: in.Int("classes"), dim: in.Int("dim"), damping: in.Float("damping")}
		theta, labelled, pool := list(in, "theta"), examples{x: rows(in, "x")}, examples{rows(in, "pool"), rows(in, "surrogate")}
		for _, class := range golden.Get[[]int](in, "labels") {
			labelled.targets = append(labelled.targets, m.label(class))
		}
		sample := pool.sample(golden.Get[[]int](in, "evaluation"), list(in, "evaluation_q"))
		risks, err := m.risksAfter(theta, labelled, pool, sample, in.Text("mode") == "argmax")
		if err != nil {
			c.Fatal(err)
		}
		c.Near(c.Expect, "hessian", slices.Collect(slices.Chunk(m.hessian(theta, labelled).RawMatrix().Data, len(theta))))
		c.Near(c.Expect, "risk_now", m.risk(theta, sample))
		c.Near(c.Expect, "risk_after", risks)
		c.Near(c.Expect, "chosen", floats.MinIdx(risks))
	})
}

func Example() {
	main()
	// Output:
	// test accuracy with 16 labels, 10 seeds
	// 77 ± 3 %  at random
	// 81 ± 1 %  by risk, clusters of the pool as the surrogate
	// 82 ± 1 %  by risk, true labels as the surrogate
}

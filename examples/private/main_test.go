package main

import (
	"testing"

	"tributary/internal/test/golden"
)

func TestGolden(t *testing.T) {
	list, rows, tables := golden.Get[[]float64], golden.Get[[][]float64], golden.Get[[][][]float64]
	golden.Objective(t, "../..", "private_experts", func(c *golden.Case) {
		in := c.Inputs
		e := experts{in.Int("max_switches"), in.Float("l_star"), in.Float("threshold"), in.Float("eta"), in.Float("scale_threshold"), in.Float("scale_query"),
			list(in, "uniform"), list(in, "laplace_threshold"), list(in, "laplace_query")}
		followed, _ := e.play(rows(in, "losses"))
		for t, want := range golden.Get[[]golden.Values](c.Expect, "rounds") {
			c.Near(want, "expert", followed[t])
		}
		c.Near(c.Expect, "regret", regret(rows(in, "losses"), followed))
	})
	golden.Objective(t, "../..", "dp_ftrl", func(c *golden.Case) {
		in := c.Inputs
		noise, gradients := tables(in, "noise"), rows(in, "gradients")
		f := ftrl{tree{scale: in.Float("noise_std"), noise: func(level, node int) []float64 { return noise[level][node] }}, list(in, "w0"), in.Float("lr"), in.Float("clip")}
		var w [][]float64
		for _, g := range gradients {
			w = append(w, f.step(g))
		}
		c.Near(c.Expect, "clipped", gradients)
		c.Near(c.Expect, "w", w)
	})
	golden.Objective(t, "../..", "user_level_private", func(c *golden.Case) {
		in := c.Inputs
		u := users{tables(in, "x"), rows(in, "targets"), in.Float("lambda"), list(in, "center")}
		w, distances, err := u.release(in.Float("noise_multiplier"), list(in, "normal"))
		if err != nil {
			c.Fatal(err)
		}
		c.Near(c.Expect, "released", w)
		c.Near(c.Expect, "leave_one_out_distance", distances)
		x, radius := truncatedLaplace(in.Float("epsilon"), in.Float("delta"), in.Float("uniform"))
		c.Near(c.Expect.Of("truncated_laplace"), "value", x)
		c.Near(c.Expect.Of("truncated_laplace"), "radius", radius)
	})
}

func Example() {
	main()
	// Output:
	// mechanisms only: nothing here is a guarantee of privacy
	// experts, 2000 rounds: mean regret 87, of the noisy leader 515
	// experts, 10000 rounds: mean regret 107, of the noisy leader 720
	// best loss 20, no noise: regrets [53 55 57] by doubling, [9681 9682 9681] with the guess 0
	// best loss 20, ε = 2: regrets [9780 0 8879] by doubling, [307 249 229] with the guess 0
	// best loss 200, no noise: regrets [67 326 -123] by doubling, [9501 9502 9501] with the guess 0
	// best loss 200, ε = 2: regrets [9600 0 9680] by doubling, [216 153 49] with the guess 0
	// convex losses on a grid, 2000 rounds: regrets [196 250 250]
	// convex losses on a grid, 10000 rounds: regrets [351 283 387]
	// DP-FTRL, 2000 rounds: 0.24 from the true weights
	// 50 users of 4 examples: deletion sensitivity 0.046, released 0.19 from the true weights
	// 50 users of 64 examples: deletion sensitivity 0.009, released 0.05 from the true weights
	// 20000 users of 16 examples, ε = 2: the test passed; noise 0.13, released 0.1 from the true weights
}

package estimate

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/optim"
)

// given are draws that a case names.
type given []any

func (g given) Vector(dst []float64, i int) { copy(dst, flat(g[i])) }
func (g given) Perm([]int, int)             { panic("no permutation is recorded") }

func replayLine(c *recorded) {
	m := method(c, "ranking", map[string]any{"probes": int(c.number("m")), "best": int(c.number("k")), "mu": c.number("mu"), "eta": c.number("eta"), "line_points": int(c.number("line_points"))})
	x := c.vector("x0")
	state := make([]float64, 1+len(x))
	c.steps(func(in, want *recorded) {
		p := &Point{X: x, Grad: make([]float64, len(x)), State: state, Own: given(in.list("normals")), Loss: c.function()}
		m.Move(p)
		for i := range x {
			x[i] -= p.Grad[i]
		}
		want.same("parameters", x, want.vector("x"))
		want.same("steps without success", state[:1], []float64{want.number("accumulated")})
		if d := want.vector("direction"); d != nil {
			want.same("direction", state[1:], d)
		}
	})
}

func replayHopping(c *recorded) {
	hyper := map[string]any{"particles": int(c.number("particles")), "alpha": c.number("alpha"), "sigma": c.number("sigma"), "decay_every": int(c.number("decay_every")), "decay": c.number("decay")}
	x, z, update := c.vector("x0"), c.list("normals0"), uint64(0)
	hop := func() {
		update++
		g, _ := c.estimated(x, z, c.function(), "consensus", hyper, Step{Update: update})
		for i := range x {
			x[i] -= g[i]
		}
	}
	c.steps(func(in, want *recorded) {
		hop()
		want.same("consensus", x, want.vector("consensus"))
		z = in.list("normals")
	})
	hop()
	c.same("the last consensus", x, flat(c.fields["expect_final"].(map[string]any)["consensus"]))
}

func replaySwarm(c *recorded) {
	a, b := c.list("A"), c.vector("b")
	s := &swarm{batch: int(c.number("particle_batch")), alpha: c.number("alpha"), sigma: c.number("sigma"), lambda: c.number("lambda_"), dt: c.number("dt"),
		all: c.text("update") == "full", isotropic: c.text("noise") == "isotropic", cooling: c.fields["cooling"] == true, reduction: c.fields["reduction"] == true}
	var xs [][]float64
	for _, x := range c.list("x0") {
		xs = append(xs, flat(x))
	}
	last, begin, update := make([]float64, len(xs[0])), spread(xs), 0
	c.steps(func(in, want *recorded) {
		rows := in.ints("batch")
		f := func(x []float64) (y float64) {
			for _, r := range rows {
				d := -b[r]
				for j, v := range flat(a[r]) {
					d += v * x[j]
				}
				y += d * d / float64(2*len(rows))
			}
			return y
		}
		order, z, kick := in.ints("permutation"), in.list("normals"), in.list("kick")
		epoch := uint64(update / int(c.number("batches")))
		update++
		sigma, alpha := s.cooled(epoch)
		s.step(xs, last, order, sigma, alpha, f, func(dst []float64, group, particle int) {
			from := z[group]
			if particle < 0 {
				from, particle = kick[group], -1-particle
			}
			copy(dst, flat(from.([]any)[particle]))
		})
		want.same("the last consensus", last, flat(want.list("consensus")[len(z)-1]))
		got := slices.Concat(xs...)
		want.same("particles", got, want.vector("x"))
		if want.fields["sigma"] == nil {
			return
		}
		if sigma, alpha = s.cooled(epoch + 1); s.cooling {
			want.same("sigma and alpha", []float64{sigma, alpha}, []float64{want.number("sigma"), want.number("alpha")})
		}
		if s.reduction {
			want.same("share that stays", []float64{s.share(begin, spread(xs))}, []float64{want.number("reduction")})
			var n int
			begin, n = s.reduce(xs, begin, in.ints("keep"))
			xs = xs[:n]
			want.same("particles that stay", []float64{float64(n)}, []float64{want.number("particles")})
			begin = spread(xs)
		}
	})
}

func replayCBO(c *recorded) {
	corrections := map[string]string{"no_correction": "none", "heavi_side": "heaviside", "heavi_side_reg": "smooth"}
	var xs [][]float64
	for _, x := range c.list("x0") {
		xs = append(xs, flat(x))
	}
	s := &swarm{batch: len(xs), alpha: c.number("alpha"), sigma: c.number("sigma"), lambda: c.number("lambda_"), dt: c.number("dt"),
		isotropic: c.text("noise") == "isotropic", correction: corrections[c.text("correction")]}
	order := make([]int, len(xs))
	for i := range order {
		order[i] = i
	}
	for t, z := range c.list("normals") {
		want := flat(c.list("consensus")[t])
		last := slices.Repeat([]float64{math.Inf(1)}, len(want)) // no consensus stands still here
		got, _ := s.step(xs, last, order, s.sigma, s.alpha, c.function(), func(dst []float64, _, particle int) {
			copy(dst, flat(z.([]any)[particle]))
			for j := range dst {
				if !s.isotropic && xs[particle][j] < want[j] { // the reference has D where this has |D|: the same law
					dst[j] = -dst[j]
				}
			}
		})
		c.same("consensus", got, want)
		c.same("particles", slices.Concat(xs...), flat(c.list("result")[t]))
	}
}

// network is the dense one of a case, with its tensors in order.
func (c *recorded) network() (tensors []layout.Tensor, loss func(x []float64, examples [][]float64, y []int) float64) {
	sizes, at := c.ints("sizes"), 0
	add := func(shape ...int) {
		t := layout.Tensor{Shape: shape, Offset: at, Len: 1}
		for _, n := range shape {
			t.Len *= n
		}
		at += t.Len
		tensors = append(tensors, t)
	}
	for i, n := range sizes[1:] {
		add(n, sizes[i])
		add(n)
	}
	return tensors, func(w []float64, examples [][]float64, y []int) (sum float64) {
		for e, x := range examples {
			for l := 0; l < len(tensors); l += 2 {
				a, b := &tensors[l], &tensors[l+1]
				out := slices.Clone(w[b.Offset : b.Offset+b.Len])
				for i := range out {
					for j, v := range x {
						out[i] += w[a.Offset+i*len(x)+j] * v
					}
					if l+2 < len(tensors) {
						out[i] = math.Tanh(out[i])
					}
				}
				x = out
			}
			all := 0.0
			for _, v := range x {
				all += math.Exp(v)
			}
			sum += (math.Log(all) - x[y[e]]) / float64(len(examples))
		}
		return sum
	}
}

func rows(x []any) (out [][]float64) {
	for _, r := range x {
		out = append(out, flat(r))
	}
	return out
}

func replayTraining(c *recorded) {
	tensors, loss := c.network()
	all, y, lr := rows(c.list("X")), c.ints("Y"), c.number("lr")
	sgd, err := optim.New[float64]("sgd", map[string]any{"lr": lr, "momentum": c.number("momentum"), "weight_decay": c.number("weight_decay"), "nesterov": c.fields["nesterov"] == true})
	if err != nil {
		c.Fatal(err)
	}
	m := coordinates{mu: max(0, c.number("mu"))}
	r := optim.NewRunner(sgd, oneTensor(c, total(tensors)), c.vector("params"), optim.RunnerOptions{})
	var dropped []bool
	c.steps(func(in, want *recorded) {
		for i, m := range in.vector("masks") {
			if i == 0 {
				dropped = nil
			}
			dropped = append(dropped, m == 0)
		}
		var x [][]float64
		var of []int
		for _, e := range in.ints("batch") {
			x, of = append(x, all[e]), append(of, y[e])
		}
		p := &Point{Step: Step{Ranks: 1, Rate: lr}, X: r.Params(), Grad: make([]float64, total(tensors)), Loss: func(w []float64) float64 { return loss(w, x, of) }}
		l := differences(p, m.step(p), dropped)
		want.same("loss", []float64{l}, []float64{want.number("loss")})
		want.same("gradient", p.Grad, want.vector("grad"))
		r.Step(optim.Input[float64]{G: [optim.NumRoles][]float64{optim.Grad: p.Grad}, LR: lr, Examples: 1})
		want.same("parameters", r.Params(), want.vector("params"))
	})
}

func replayScores(c *recorded) {
	tensors, loss := c.network()
	x, y := rows(c.list("x")), c.ints("y")
	want := &recorded{T: c.T, fields: c.fields["expect"].(map[string]any), rel: c.rel, abs: c.abs}
	weights := func(all []float64) (out []float64) { // without biases
		for i := range tensors {
			if t := &tensors[i]; isWeight(t) {
				out = append(out, all[t.Offset:t.Offset+t.Len]...)
			}
		}
		return out
	}
	var z given // with zeros for biases
	for v := range slices.Chunk(c.list("normals"), len(tensors)/2) {
		all, from := make([]any, total(tensors)), flat(v)
		for i := range all {
			all[i] = 0.0
		}
		for i := range tensors {
			if t := &tensors[i]; isWeight(t) {
				for j := range t.Len {
					all[t.Offset+j] = from[j]
				}
				from = from[t.Len:]
			}
		}
		z = append(z, all)
	}
	p := &Point{X: c.vector("params"), Tensors: tensors, All: z, Loss: func(w []float64) float64 { return loss(w, x, y) }}
	s := scores(p, int(c.number("probes")), c.number("mu"))
	want.same("scores", weights(s), want.vector("scores"))
	masks := want.vector("masks")
	for i, d := range least(tensors, s, c.number("ratio")) {
		s[i] = 1
		if d {
			s[i] = 0
		}
	}
	want.same("masks", weights(s), masks)
}

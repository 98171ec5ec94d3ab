package objective_test

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/test/golden"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
)

// position is an objective with values for its own tensors.
type position struct {
	*objective.Loss
	by    []string
	value float64
}

func strategic(name string, hyper settings, z []float64) *position {
	return positionOf(sure(objective.New(objective.Config{Rule: name, Hyper: hyper})), nil, 2, z)
}

func positionOf(l *objective.Loss, labels []int, classes int, z []float64) *position {
	p := &position{Loss: l}
	l.Begin(labels)
	for _, t := range l.Own(l.Hyper(), classes) {
		l.Column(t.Name, t.Shape[0], t.Shape[1], z[:t.Len])
		p.by, z = append(p.by, t.Name), z[t.Len:]
	}
	return p
}

func joined(all []tape.Value) (flat []float64) {
	for _, v := range all {
		flat = append(flat, v.Data()...)
	}
	return flat
}

func (p *position) field() []float64 {
	value, grads := p.Take(p.by...)
	p.value = value
	return joined(grads)
}

func replayNash(c *golden.Case) {
	in, rule, set := c.Inputs, "exp_gradient", optim.Set{}
	if in.Text("step") == "euclidean" {
		rule, set = "sgd", sure(optim.ParseSet("simplex 0.001"))
	}
	var sides []side
	var actions []float64
	for _, x := range golden.Get[[][]float64](in, "x0") {
		sides, actions = append(sides, side{size: len(x), set: set}), append(actions, float64(len(x)))
	}
	hyper := settings{"actions": actions, "payoffs": in.Flat("payoffs"), "temperature": in["temperature"], "samples": in.Int("samples")}
	m := newMatch(rule, nil, in.Flat("x0"), sides...)
	for _, step := range c.Steps {
		m.update(in.Float("lr"), func(_ int, z []float64) []float64 {
			p := strategic("nash", hyper, z)
			p.At(objective.Moment{Stage: objective.Stage{Update: 1}})
			for name := range step.Inputs {
				p.Column(name, in.Int("samples"), len(sides), step.Inputs.Flat(name))
			}
			grad := p.field()
			c.NearFlat(step.Expect, "grad", grad)
			c.Near(step.Expect, "loss_regularised", p.value)
			return grad
		})
		p := strategic("nash", hyper, m.Params())
		p.field()
		c.NearFlat(step.Expect, "x", m.Params())
		c.Near(step.Expect, "loss_exact", p.value)
		c.Near(step.Expect, "exploitability", p.Evaluate()[0])
	}
}

func replayProjections(c *golden.Case) {
	in := c.Inputs
	if y := in.Flat("y"); y != nil {
		optim.Set{Kind: optim.Simplex, Margin: in.Float("eps")}.Project(y, len(y))
		c.Near(c.Expect, "x", y)
		return
	}
	x := in.Flat("x")
	p := strategic("nash", settings{"actions": []any{len(x)}, "start": x, "temperature": -1 / math.Log(in.Float("eps"))}, x)
	p.First()
	c.Near(c.Expect, "x", p.Value("player1").Data())
}

// adaptation is the field of the files' network, of h features and k classes, with the
// objective's tensors behind its own.
func adaptation(l *objective.Loss, data golden.Values, h, k int, z []float64) (field []float64, value float64) {
	var t tape.Tape
	var w []tape.Value
	x := onTape(&t, slices.Concat(data.List("x_source"), data.List("x_target")))
	for _, shape := range [][2]int{{h, x.Cols()}, {1, h}, {k, h}, {1, k}} {
		w, z = append(w, t.Matrix(shape[0], shape[1], z[:shape[0]*shape[1]])), z[shape[0]*shape[1]:]
	}
	f := x.Dot(w[0].T()).Add(w[1]).Tanh()
	scores, n := f.Dot(w[2].T()).Add(w[3]), f.Rows()/2
	l.Sees(h)
	p := positionOf(l, golden.Get[[]int](data, "y_source"), k, z)
	l.Column("logits", n, k, scores.Data()[:k*n])
	l.Column("target_domain", n, k, scores.Data()[k*n:])
	l.Column(objective.Features, 2*n, h, f.Data())
	p.by = append([]string{"logits", "target_domain", objective.Features}, p.by...)
	g := p.field()
	chain := scores.Mul(t.Matrix(2*n, k, g[:2*n*k])).Sum().Add(f.Mul(t.Matrix(2*n, h, g[2*n*k:][:2*n*h])).Sum())
	return append(joined(tape.Grad(nil, chain, w...)), g[2*n*(k+h):]...), p.value
}

func replayDANN(c *golden.Case) {
	flat := func(v golden.Values) (z []float64) {
		for _, part := range []string{"feature", "classifier", "domain"} {
			z = slices.Concat(z, v.Of(part).Flat("W"), v.Of(part).Flat("b"))
		}
		return z
	}
	in := c.Inputs
	l := sure(objective.New(objective.Config{Rule: "dann", Hyper: settings{"bounded": false, "alpha": in["alpha"], "reversal": in["reversal"]}}))
	rule, hyper := methodOf(in.Text("method"))
	m := newMatch(rule, hyper, flat(in.Of("params")), side{size: 31}, side{size: 5})
	for _, step := range c.Steps {
		m.update(in.Float("eta"), func(phase int, z []float64) []float64 {
			field, value := adaptation(l, in, 4, 3, z)
			if c.Near(golden.Values{"field": flat(golden.Get[[]golden.Values](step.Inputs, "fields")[phase])}, "field", field); phase == 0 {
				c.Near(step.Expect, "task_loss", value)
			}
			return field
		})
		c.Near(golden.Values{"params": flat(step.Expect.Of("params"))}, "params", m.Params())
	}
}

func replaySDAT(c *golden.Case) {
	flat := func(v golden.Values) (z []float64) {
		for _, part := range []string{"net.feature", "net.head", "domain.0", "domain.2"} {
			z = slices.Concat(z, v.Flat(part+".weight"), v.Flat(part+".bias"))
		}
		return z
	}
	near := func(v golden.Values, name string, got []float64) {
		want := flat(v.Of(name))
		c.Near(golden.Values{name: want}, name, got[:len(want)])
	}
	size := func(name string) int { return len(c.Inputs.Of("params").Flat(name)) }
	in, hyper, h, k := c.Inputs, settings{"hidden": size("domain.0.bias")}, size("net.feature.bias"), size("net.head.bias")
	for _, name := range []string{"trade_off", "mcc", "entropy_conditioning", "temperature", "reversal_steps"} {
		hyper[name] = in[name]
	}
	l, rates := sure(objective.New(objective.Config{Rule: "cdan", Hyper: hyper})), in.Of("group_rates")
	m := newMatch("sam", settings{"rho": in["rho"], "only": []any{"net.*"}, "base_hyper": settings{"momentum": in["momentum"], "nesterov": true, "weight_decay": in["weight_decay"]}},
		flat(in.Of("params")), side{name: "net.", size: size("net.feature.weight") + h, rate: rates.Float("feature")},
		side{name: "net.", size: k*h + k, rate: rates.Float("head")}, side{size: size("domain.0.bias")*(k*h+2) + 1, rate: rates.Float("domain")})
	for i, step := range c.Steps {
		m.update(step.Expect.Flat("rates")[0], func(phase int, z []float64) []float64 {
			l.At(objective.Moment{Stage: objective.Stage{Update: uint64(in.Int("reversal_start") + i + 1), Probe: phase == 0}})
			field, value := adaptation(l, step.Inputs, h, k, z)
			near(step.Inputs, []string{"grad_task", "grad_total"}[phase], field)
			c.Near(step.Expect, fmt.Sprint("task_loss", []string{"", "_perturbed"}[phase]), value)
			if phase == 0 {
				field[len(field)-1] = 7 // of a tensor that only leaves out: it must change nothing
			} else {
				near(step.Expect, "perturbed", z)
			}
			return field
		})
		near(step.Expect, "params", m.Params())
	}
}

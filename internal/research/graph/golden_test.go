package graph

import (
	"testing"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"

	"tributary/internal/research/adam"
	"tributary/internal/test/golden"
	"tributary/objective"
)

func TestGolden(t *testing.T) {
	golden.Replay(t, "", map[string]func(*golden.Case){"colide-ev": colide, "colide-nv": colide, "cosmo-gradient": cosmoGradient,
		"cosmo-training": cosmoTraining, "topo-linear": topo, "topo-acyclicity": acyclicity})
}

func dense(v golden.Values, name string) *mat.Dense {
	all, rows := v.Flat(name), len(v.List(name))
	return mat.NewDense(rows, len(all)/rows, all)
}

func colide(c *golden.Case) {
	in := c.Inputs
	fit := &Colide{Heteroscedastic: in.Bool("heteroscedastic"), Lambda: in.Float("lambda1"), Rate: in.Float("lr"), Check: in.Int("checkpoint")}
	compare := func(expect golden.Values, err error) {
		if err != nil {
			c.Fatal(err)
		}
		c.NearFlat(expect, "W", fit.W)
		c.NearFlat(expect, "sigma", fit.Noise)
	}
	if in.Has("X") {
		x, centred := dense(in, "X"), new(mat.Dense)
		centred.Apply(func(_, j int, v float64) float64 { return v - mat.Sum(x.ColView(j))/float64(len(in.List("X"))) }, x)
		fit.Covariance = Moments(centred)
		compare(c.ExpectFinal, fit.Fit(in.Flat("s"), in.Int("warm_iter"), in.Int("max_iter")))
		return
	}
	for _, step := range c.Steps {
		fit.Covariance, fit.W, fit.Noise = dense(in, "covariance"), in.Flat("W0"), in.Flat("sigma0")
		compare(step.Expect, fit.Stage(in.Float("mu"), in.Float("s"), fit.Rate, step.Expect.Int("iteration")))
	}
	h, _, _ := objective.Cyclicity(fit.W, len(in.List("W0")), in.Float("s"))
	c.Near(c.ExpectFinal, "h", h)
}

// cosmo is the objective of a case at adjacency and priorities z.
func cosmo(c *golden.Case, warm, cold any, x, z []float64) *objective.Loss {
	in := c.Inputs
	l, err := objective.New(objective.Config{Rule: "cosmo", Hyper: map[string]any{"init_temperature": warm, "temperature": cold, "threshold": 0,
		"shift": in["shift"], "l1": in["l1"], "l2": in["l2"], "priority_reg": in["priority_reg"], "hard": in.Bool("hard")}})
	if err != nil {
		c.Fatal(err)
	}
	l.Loss = golden.Recorded(l.Name, l.Loss)
	d := len(in.List("priority"))
	l.Column(objective.Features, len(x)/d, d, x)
	l.Column("adjacency", d, d, z[:d*d])
	l.Column("priority", 1, d, z[d*d:])
	return l
}

func cosmoGradient(c *golden.Case) {
	in := c.Inputs
	l := cosmo(c, 1, in["temperature"], in.Flat("X"), append(in.Flat("adjacency"), in.Flat("priority")...))
	value, grads := l.Take("adjacency", "priority")
	for name, got := range map[string]any{"value": value, "mse": l.Evaluate()[0], "weight": l.Effects(), "grad_adjacency": grads[0].Data(), "grad_priority": grads[1].Data()} {
		c.NearFlat(c.Expect, name, got)
	}
}

func cosmoTraining(c *golden.Case) {
	in, d := c.Inputs, len(c.Inputs.List("priority"))
	z, steps := append(in.Flat("adjacency"), in.Flat("priority")...), adam.Steps(d*d+d, 0.9)
	for epoch, step := range c.Steps {
		var x []float64
		for _, row := range golden.Get[[]int](step.Inputs, "order") {
			x = append(x, golden.Flat(in.List("X")[row])...)
		}
		for n := len(x) / in.Int("batches"); len(x) > 0; x = x[n:] {
			l := cosmo(c, in["temperature0"], in["temperature1"], x[:n], z)
			l.At(objective.Moment{Stage: objective.Stage{Update: uint64(epoch + 1), Updates: uint64(in.Int("epochs"))}})
			_, grads := l.Take("adjacency", "priority")
			floats.AddScaled(z, in.Float("lr"), steps(append(grads[0].Data(), grads[1].Data()...)))
		}
		c.NearFlat(step.Expect, "adjacency", z[:d*d])
		c.NearFlat(step.Expect, "priority", z[d*d:])
	}
}

func topo(c *golden.Case) {
	in, order := c.Inputs, golden.Get[[]int](c.Inputs, "order")
	t := &Topo{Moments(dense(in, "X")), LogDet, in.Int("size_small"), in.Int("size_large"), in.Int("large_searches")}
	for i, step := range c.Steps {
		c.Near(step.Expect, "order", order)
		better, tried := t.Step(order)
		var losses []float64
		for _, e := range tried[max(0, len(tried)-len(step.Expect.List("candidates"))):] {
			losses = append(losses, e.Loss)
		}
		if c.Near(step.Expect, "candidate_losses", losses); (better == nil) != (i == len(c.Steps)-1) {
			c.Fatalf("step %d gives %v", i, better)
		} else if better != nil {
			order = better
		}
	}
	w, loss := t.Fit(order)
	c.NearFlat(c.ExpectFinal, "W", w.RawMatrix().Data)
	c.Near(c.ExpectFinal, "loss", loss)
	c.Near(c.ExpectFinal, "structural_errors", Errors(w, dense(c.ExpectFinal, "true_W"), in.Float("threshold")))
}

func acyclicity(c *golden.Case) {
	if c.Inputs.Text("kind") != "log_det" { // The file also has the functions with which the paper compares it.
		return
	}
	h, slope := LogDet(dense(c.Inputs, "W"))
	c.Near(c.Expect, "h", h)
	c.NearFlat(c.Expect, "grad_of_nonnegative_part", mat.DenseCopyOf(slope).RawMatrix().Data)
}

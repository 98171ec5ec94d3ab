package propose

import (
	"slices"
	"testing"

	"tributary/internal/research/net"
	"tributary/internal/test/golden"
	"tributary/objective/rl"
	"tributary/tape"
)

func TestGolden(t *testing.T) {
	golden.Replay(t, "", map[string]func(*golden.Case){"b2opt-forward": b2opt, "nap-forward": nap, "nap-losses": napLosses, "symbol-grammar": grammar, "symbol-population": population})
}

func netOf(in golden.Values) *net.Net {
	n := &net.Net{Weights: net.Weights{}}
	for name, x := range in.Of("params") {
		n.Weights[name] = golden.Flat(x)
	}
	return n
}

func functionOf(in golden.Values) Function {
	return Functions[in.Text("function")].Shifted(in.Flat("shift"), in.Float("low"), in.Float("high"))
}

func b2opt(c *golden.Case) {
	in, n := c.Inputs, netOf(c.Inputs)
	b := B2Opt{in.Int("modules"), in.Int("hidden"), in.Bool("shared")}
	var all []tape.Value
	var final []float64
	for _, x := range golden.Get[[][][]float64](in, "x") {
		all, final = append(all, n.Rows(x...)), append(final, b.Evolve(n, functionOf(in), n.Rows(x...)).Data()...)
	}
	loss := b.Loss(n, functionOf(in), all...)
	c.NearFlat(c.Expect, "x", final)
	c.Near(c.Expect, "loss", loss.Float())
	for name, g := range n.Gradients(loss) {
		c.NearFlat(c.Expect.Of("grad"), name, g)
	}
}

func nap(c *golden.Case) {
	in, n := c.Inputs, netOf(c.Inputs)
	p := &NAP{len(n.Weights["x_encoder.bias"]), len(n.Weights["bucket_decoder.0.bias"]), in.Int("layers"), in.Int("heads"), in.Int("buckets"), in.Flat("y_range")[0], in.Flat("y_range")[1],
		in.Text("acquisition"), len(n.Weights["af_decoder.0.bias"]), in.Float("temperature"), in.Int("top_k")}
	x, seen := golden.Get[[][]float64](in, "x"), in.Int("context")
	out := p.Propose(n, x[:seen], in.Flat("y")[:seen], x[in.Int("slots"):], [2]float64(in.Flat("state")))
	c.NearFlat(c.Expect, "prediction_logits", out.Prediction.Data())
	c.Near(c.Expect, "acquisition", out.Acquisition.Data())
	c.Near(c.Expect, "value", out.Value.Float())
	var policy []any
	for i, x := range out.LogPolicy.Data() {
		if policy = append(policy, x); x <= Never {
			policy[i] = "-inf"
		}
	}
	c.Near(c.Expect, "log_policy", policy)
}

func napLosses(c *golden.Case) {
	in, n := c.Inputs, netOf(c.Inputs)
	y, logits, values := in.Flat("y"), in.Flat("logits"), in.Flat("values")
	p := &NAP{Buckets: len(logits) / len(y), Low: in.Flat("y_range")[0], High: in.Flat("y_range")[1]}
	c.Near(c.Expect, "cross_entropy", p.PredictionLoss(n.Matrix(len(y), p.Buckets, logits), y).Float())
	trace := rl.Trace{Rewards: in.Flat("rewards"), Values: values, Next: append(slices.Clone(values[1:]), 0),
		Terminated: make([]float64, len(values)), Truncated: make([]float64, len(values))}
	for i, done := range in.List("done") {
		if done == true {
			trace.Terminated[i] = 1
		}
	}
	advantages, returns := trace.GAE(in.Float("gamma"), in.Float("lambda"), rl.Bootstrap)
	c.Near(c.Expect, "returns", returns)
	c.Near(c.Expect, "ppo", PolicyLoss(n.Rows(in.Flat("log_new")), n.Rows(in.Flat("log_old")), advantages, in.Float("epsilon")).Float())
	rewards := in.Flat("regrets")
	for i := range rewards {
		rewards[i] = Reward(rewards[i])
	}
	c.Near(c.Expect, "reward_neg_log10", rewards)
}

func grammar(c *golden.Case) {
	d := NewDerivation(c.Inputs.Int("max_layer"))
	for _, s := range c.Steps {
		c.Near(s.Expect, "allowed", slices.DeleteFunc(slices.Clone(Tokens), func(t string) bool { return !d.Allows(t) }))
		d.Put(s.Inputs.Text("choice"))
		c.Near(s.Expect, "next_position", d.At)
	}
	c.Near(c.ExpectFinal, "prefix", d.Prefix(0))
	c.Near(c.ExpectFinal, "heap", d.Heap)
}

func population(c *golden.Case) {
	in := c.Inputs
	p := &Population{F: functionOf(in), Low: in.Float("low"), High: in.Float("high"), Periodic: in.Text("border") == "periodic", Budget: in.Int("max_evaluations")}
	p.Start(netOf(in).Rows(golden.Get[[][]float64](in, "x0")...))
	for _, s := range c.Steps {
		draws := slices.Concat(golden.Get[[][][]int](s.Inputs, "random_rows")...)
		p.Apply(golden.Get[[]string](s.Inputs, "prefix"), s.Inputs.Flat("constants"), in.Int("skip"), func() (rows []int) { rows, draws = draws[0], draws[1:]; return rows })
		for name, got := range map[string]tape.Value{"x": p.X, "cost": p.Cost, "pbest_cost": p.OwnCost, "gbest": p.Best, "gworst": p.Worst, "delta": p.Move} {
			c.NearFlat(s.Expect, name, got.Data())
		}
		c.Near(s.Expect, "features", p.Features())
	}
}

func TestGELUSlope(t *testing.T) {
	x := new(tape.Tape).Column([]float64{-2, -0.3, 0, 1})
	differences := gelu(x.Plus(1e-6)).Sub(gelu(x.Plus(-1e-6))).Scale(0.5e6)
	if off := tape.Grad(nil, gelu(x).Sum(), x)[0].Sub(differences).Abs().Sum().Float(); off > 1e-8 {
		t.Errorf("off by %v", off)
	}
}

package prefer_test

import (
	"math"
	"slices"

	"tributary/internal/research/prefer"
	"tributary/internal/test/golden"
	"tributary/layout"
	"tributary/optim"
)

// Golden files whose policy is a table: one state, and answers of one token.

func normalized(scores []float64) []float64 {
	scores = slices.Clone(scores)
	prefer.Normalize(scores)
	return scores
}

// winRates are those of each answer against a policy.
func winRates(duels [][]float64, logp []float64) []float64 {
	return series(len(logp), func(i int) (sum float64) {
		for j, x := range logp {
			sum += duels[i][j] * math.Exp(x)
		}
		return sum
	})
}

// nashTable descends the loss `online_nash` on a group that has every answer once.
func nashTable(c *golden.Case) {
	theta, ref, beta := flat(c.Inputs["theta"]), normalized(flat(c.Inputs["theta_ref"])), c.Inputs.Float("beta")
	n := len(theta)
	zero := make([]float64, n)
	b := newBatch(c).with("duels=preference").set("ref", ref).set("group", zero).set("state", zero).set("sampler", zero).
		set("token", series(n, func(i int) int { return i }))
	descend := func(at []float64) []float64 {
		b.set("old", normalized(theta)).columns["logits"] = &column{width: n, data: at}
		_, grads := b.take("online_nash").Take("logits")
		return series(n, func(i int) float64 { return theta[i] - c.Inputs.Float("lr")*grads[0].Data()[i] })
	}
	for _, step := range c.Steps {
		next := descend(theta)
		if c.Inputs.Text("algorithm") == "egpo" {
			next = descend(next)
		}
		theta = next
		same(c, step.Expect, "theta", theta...)

		logp, kl := normalized(theta), 0.0
		response := winRates(matrix(c, "preference"), logp)
		for i := range n {
			kl, response[i] = kl+math.Exp(logp[i])*(logp[i]-ref[i]), ref[i]+response[i]/beta
		}
		same(c, step.Expect, "gap", 2*beta*(prefer.Normalize(response)+kl)-1)
	}
}

// extrapolated takes the exact solution of an iteration as one step of SGD, under a shadow that
// pushes the parameters on.
func extrapolated(c *golden.Case) {
	theta := flat(c.Inputs["theta"])
	sgd, err := optim.New[float64]("sgd", nil)
	if err != nil {
		c.Fatal(err)
	}
	rule, err := optim.Shadow(sgd, optim.ShadowSpec{Rate: 1, Reference: true, Extrapolate: c.Inputs.Float("alpha")})
	l, layoutErr := layout.New([]layout.Tensor{{Name: "theta", Shape: []int{len(theta)}}}, 0)
	if err != nil || layoutErr != nil {
		c.Fatal(err, layoutErr)
	}
	centred := func(x []float64, factor float64) []float64 {
		mean, _ := prefer.Moments(x)
		return series(len(x), func(i int) float64 { return factor * (x[i] - mean) })
	}
	r := optim.NewRunner(rule, l, theta, optim.RunnerOptions{})
	for _, step := range c.Steps {
		reward := flat(c.Inputs["reward"])
		if c.Inputs.Text("base") == "sppo" {
			reward = winRates(matrix(c, "preference"), normalized(r.Params()))
		}
		in := optim.Input[float64]{LR: c.Inputs.Float("eta")}
		in.G[optim.Grad] = centred(reward, -1)
		r.Step(in)
		same(c, step.Expect, "theta", centred(r.Point(optim.Beside), 1)...)
	}
}

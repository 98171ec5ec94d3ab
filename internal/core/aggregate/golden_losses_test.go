package aggregate_test

import (
	"math"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/core/aggregate"
	"tributary/internal/test/golden"
	"tributary/layout"
	"tributary/optim"
)

// overRanks takes a step in which each rank pushes the mean cross-entropy of its examples, and
// compares the aggregate with the gradient of the whole loss by the scores.
func overRanks(c *golden.Case, config aggregate.Config, state []float64, ranks int, rankOf func(example int) int, step golden.Step) (next []float64) {
	logits, labels := golden.Get[[][]float64](step.Inputs, "logits"), golden.Get[[]int](step.Inputs, "labels")
	k := len(logits[0])
	rule, err := aggregate.New[float64](config, ranks)
	if err != nil {
		c.Fatal(err)
	}
	l, err := layout.New([]layout.Tensor{{Name: "logits", Shape: []int{len(logits), k}}}, 0)
	if err != nil {
		c.Fatal(err)
	}
	var all []aggregate.Contribution[float64]
	for rank := range ranks {
		x, g := aggregate.Contribution[float64]{Meta: aggregate.Meta{Rank: rank}}, make([]float64, l.P)
		for i, z := range logits {
			if sum := floats.LogSumExp(z); rankOf(i) == rank {
				for j := range z {
					g[i*k+j] = math.Exp(z[j] - sum)
				}
				g[i*k+labels[i]]--
				x.Loss, x.Examples = x.Loss+sum-z[labels[i]], x.Examples+1
			}
		}
		if x.Examples > 0 {
			x.Loss, x.G[optim.Grad] = x.Loss/x.Examples, floats.ScaleTo(g, 1/x.Examples, g)
			all = append(all, x)
		}
	}
	run := aggregate.NewRunner(rule, l, aggregate.RunnerOptions{Ranks: ranks})
	run.SetState(state)
	out, err := run.Step(all)
	if err != nil {
		c.Fatal(err)
	}
	c.Near(step.Expect.Of("grad"), "logits", slices.Collect(slices.Chunk(out.G[optim.Grad], k)))
	return run.State()
}

// Group DRO and spectral risks as losses are aggregations over cross-entropy.
func TestGoldenLosses(t *testing.T) {
	golden.Objective(t, "../../..", "group_dro_loss", func(c *golden.Case) {
		in := c.Inputs
		config := aggregate.Config{Rule: "group_dro", Hyper: map[string]any{"sizes": in["group_counts"], "step_size": in["step_size"], "adj": in["adj"], "normalize_loss": in["normalize_loss"]}}
		var q []float64
		for _, step := range c.Steps {
			groups := golden.Get[[]int](step.Inputs, "groups")
			q = overRanks(c, config, q, len(in.List("group_counts")), func(i int) int { return groups[i] }, step)
			c.Near(step.Expect, "q", q)
		}
	})
	golden.Objective(t, "../../..", "spectral_risk_loss", func(c *golden.Case) {
		in, p := c.Inputs, c.Inputs.Float("parameter")
		hyper := map[string]map[string]any{"superquantile": {"risk": "cvar", "tail": 1 - p}, "extremile": {"risk": "extremile", "draws": p},
			"esrm": {"risk": "esrm", "rho": p}, "erm": {"risk": "mean"}}[in.Text("spectrum")]
		n := len(in.List("labels"))
		if hyper["shift_cost"], hyper["penalty"] = in["shift_cost"], in["penalty"]; in.Text("penalty") != "l2" {
			hyper["shift_cost"] = in.Float("shift_cost") / float64(n) // the rule multiplies both penalties by n
		}
		overRanks(c, aggregate.Config{Rule: "spectral_risk", Hyper: hyper}, nil, n, func(i int) int { return i }, golden.Step{Inputs: in, Expect: c.Expect})
	})
}

package rl

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
	"tributary/objective"
	"tributary/optim"
)

// The parts of TRPO's formula, beside the critic's loss.
const surrogatePart, divergencePart, fisherPart = "surrogate", "divergence", "fisher"

func init() {
	policy := actorCritic(nil, "federated={clients: 2, rounds: 25, min_train_nodes: 1, min_available_nodes: 1, local: {epochs: 5, batch: 64, lr: 0.02}}", "world={games: 8, steps: 256}")
	policy.Step = trustRegionStep
	objective.Register(objective.Def{
		Name:  "trpo",
		Doc:   "trust region policy optimisation: a natural-gradient step of bounded divergence in each round",
		Paper: "Schulman et al., arXiv:1502.05477; openai/baselines trpo_mpi.py",
		Formula: `With the gradient g of mean(ρ·A) and the Hessian F of KL(π_old‖π) plus damping, conjugate gradients solve F·v = g. The step

    v·√(2·max_kl/(v·F·v))

is halved until KL ≤ 1.5·max_kl and the surrogate has not fallen. The round's local steps train the critic.`,
		Notes: []string{"It needs federated. Each client takes the step on its own rollout: exact for one client, the mean of their steps for several. The reference averages g and F instead."},
		Hypers: actorCriticHypers(number("max_kl", 0.01, 1e-12, inf, "size of the trust region"), number("damping", 0.1, 1e-12, inf, "added to the diagonal of F"),
			count("cg_iters", 10, 1, 1000, "iterations of conjugate gradients"), count("fvp_stride", 5, 1, 1000, "F is of every so many moves"), count("line_search", 10, 1, 60, "steps that are tried")),
		Columns: onPolicy, Estimate: true, Policy: policy,
		Loss: func(b *batch) value {
			stride := 1
			switch b.Moment().Part {
			case "":
				return criticLoss(b)
			case surrogatePart:
				return withEntropy(b, ratio(b).Mul(advantages(b, 0)).Mean().Neg())
			case fisherPart:
				stride = b.Hyper.Int("fvp_stride")
			}
			n := (b.Get("logits").Rows() + stride - 1) / stride
			return divergence(b, Rows(b.Get("old_logits"), 0, stride, n), Rows(b.Get("logits"), 0, stride, n)).Mean()
		},
	})
}

func trustRegionStep(v optim.Values, at objective.Surface) []float64 {
	before, g := at.Grad(surrogatePart, nil)
	if max(slices.Max(g), -slices.Min(g)) <= 1e-8 {
		return nil
	}
	fisher := func(p []float64) []float64 { return addScaled(at.HVP(fisherPart, p), v.Float("damping"), p) }
	direction := ConjugateGradient(fisher, g, v.Int("cg_iters"), 1e-10)
	size := -math.Sqrt(2 * v.Float("max_kl") / solve.Dot(direction, fisher(direction)))
	for range v.Int("line_search") {
		step := addScaled(make([]float64, len(g)), size, direction)
		loss, _ := at.Grad(surrogatePart, step)
		if kl, _ := at.Grad(divergencePart, step); kl <= 1.5*v.Float("max_kl") && loss <= before {
			return step
		}
		size /= 2
	}
	return nil
}

// ConjugateGradient solves A·x = b for a positive definite matrix A, starting from x = 0. times returns the product of
// A and a vector. The iteration stops early when the squared residual is below tolerance.
func ConjugateGradient(times func([]float64) []float64, b []float64, iterations int, tolerance float64) []float64 {
	x, r, p := make([]float64, len(b)), slices.Clone(b), b
	for rr := solve.Dot(r, r); iterations > 0 && rr > 0; iterations-- {
		ap := times(p)
		size := rr / solve.Dot(p, ap)
		addScaled(x, size, p)
		addScaled(r, -size, ap)
		next := solve.Dot(r, r)
		if next < tolerance {
			break
		}
		p, rr = addScaled(slices.Clone(r), next/rr, p), next
	}
	return x
}

// addScaled adds k·x to y and returns y.
func addScaled(y []float64, k float64, x []float64) []float64 {
	for i := range y {
		y[i] += k * x[i]
	}
	return y
}

package aggregate

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "gem",
		Doc:     "the mean, projected so that it conflicts with no memory rank's gradient",
		Paper:   "Lopez-Paz and Ranzato, Gradient Episodic Memory, NeurIPS 2017, arXiv:1706.08840",
		Formula: aboutGem.formula,
		Notes:   aboutGem.notes,
		By:      ByExamples,
		Hypers: []optim.Hyper{
			{Name: "memory", Default: optim.List{0}, Max: 1e9, Doc: "ranks that take gradients of earlier tasks"},
			{Name: "strength", Default: 0.0, Max: math.Inf(1), Doc: "added to the weight of each memory (γ)"},
			{Name: "reg_eps", Default: 1e-4, Min: 1e-9, Max: 1, Doc: "ridge on the Gram matrix of trace 1"},
			replayShare,
		},
		New: func(v Values) (Solver, error) {
			named, err := memories(v)
			return &solver{Spec{Name: "gem", By: v.By, Passes: []Pass{{Sums: Dots}}, Named: named}, func(k *Step) {
				gem(k, v.Float("replay"), v.Float("strength"), v.Float("reg_eps"))
			}}, err
		},
	})
	Register(Def{
		Name:    "a_gem",
		Doc:     "the mean, without its component that opposes a memory rank's gradient",
		Paper:   "Chaudhry et al., Averaged GEM, ICLR 2019, arXiv:1812.00420",
		Formula: aboutGem.formula,
		Notes:   aboutGem.notes,
		By:      ByExamples,
		Hypers:  []optim.Hyper{{Name: "memory", Default: 0.0, Max: 1e9, Doc: "the rank that takes gradients of earlier tasks"}, replayShare},
		New: func(v Values) (Solver, error) {
			memory, err := v.rank("a_gem", "memory")
			return &solver{Spec{Name: "a_gem", By: v.By, Passes: []Pass{{Sums: Dots}}, Named: []Named{memory}}, func(k *Step) {
				g := withMean(k, v.Float("replay"))
				if along := g[0][1]; along < 0 && !k.Idle {
					k.Weights[k.M] += -along / g[1][1]
				}
			}}, err
		},
	})
}

var replayShare = optim.Hyper{Name: "replay", Default: 0.0, Max: optim.Below1, Doc: "share of the memories in the gradient that is projected; 1 − 1/t during task number t"}

func memories(v Values) (named []Named, err error) {
	ranks := v.List("memory")
	for i, r := range ranks {
		if r != math.Trunc(r) || int(r) >= v.Ranks || slices.Index(ranks, r) != i {
			return nil, &optim.HyperError{Rule: "gem", Name: "memory", Text: fmt.Sprintf("gem: memory: no rank %v, or named twice; the job has %d", r, v.Ranks)}
		}
		named = append(named, Named{"memory", int(r)})
	}
	if len(ranks) == 0 || len(ranks) >= v.Ranks {
		return nil, &optim.HyperError{Rule: "gem", Name: "memory", Text: fmt.Sprintf("gem: memory: %d of %d ranks, want one or more and one left to contribute", len(ranks), v.Ranks)}
	}
	return named, nil
}

// withMean makes the weights those of the mean, in which the named rows together have the share replay. It returns the
// Gram matrix of that mean, first, and the named rows.
func withMean(k *Step, replay float64) solve.Matrix {
	k.average()
	if replay > 0 && !k.Idle {
		for i := range k.M {
			k.Weights[i] = float64(k.Weights[i] * (1 - replay))
		}
		for i := k.M; i < len(k.Rows); i++ {
			k.Weights[i] = replay / float64(len(k.Rows)-k.M)
		}
	}
	all := Triangle(k.Sums[0]).matrix(len(k.Rows))
	mean := make([]float64, len(k.Rows)) // products with the mean
	for i := range mean {
		mean[i] = solve.Dot(all[i], k.Weights)
	}
	g := solve.NewMatrix(1 + len(k.Rows) - k.M)
	g[0][0] = max(0, solve.Dot(mean, k.Weights))
	for i := 1; i < len(g); i++ {
		g[i][0] = mean[k.M+i-1]
		g[0][i] = g[i][0]
		copy(g[i][1:], all[k.M+i-1][k.M:])
	}
	return g
}

// gem solves for the weights v ≥ 0 of the memories that make ‖g + Σ vₖ·mₖ‖ least:
// the projection of g to the vectors that harm no memory. Holding the weight of g
// itself at 1 or more holds it at 1.
func gem(k *Step, replay, strength, ridge float64) {
	g := ridged(withMean(k, replay), 0, ridge)
	if k.Idle {
		return
	}
	u := make([]float64, len(g))
	u[0] = 1
	for i, w := range solve.NewBounds(g).Minimum(u)[1:] {
		k.Weights[k.M+i] += w + strength
	}
}

// aboutGem documents the rules gem and a_gem.
var aboutGem = about{
	"The mean g of the ranks that contribute is projected so that it harms no *memory* rank: g + Σ vₖ·mₖ, v = argmin ‖g + Σ vₖ·mₖ‖² with v ≥ 0, plus strength on each v (the same paper). a_gem has one memory m and a closed form: g − min(0, g·m)/(m·m)·m (Chaudhry et al., arXiv:1812.00420, equation 11). With replay, (1 − replay)·g + replay·(the mean of the memories) is projected in place of g (Two Complementary Perspectives to Continual Learning; TimmHess/TwoComplementaryPerspectivesCL).",
	[]string{
		"Assumes that the ranks named in memory take gradients on examples of earlier tasks. These only constrain the result.",
		"By examples g is the mean by mass.",
		"Not against forgetting what the memory ranks have no examples of.",
		"Differs (gem): strength is added to the weights of memories, as the paper says; the authors' code bounds them from below by it.",
	},
}

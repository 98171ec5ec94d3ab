package optim

import (
	"fmt"
	"slices"
	"strings"

	"tributary/layout"
)

func init() {
	Register(Def{
		Name:  "mu_lo",
		Doc:   "learned, with steps that suit networks wider than those that it learned on",
		Paper: "Thérien et al., 2024, arXiv:2406.00153; bentherien/mu_learned_optimization mup_adafac_mlp_lopt.py",
		Formula: `The optimizer learned (see there), with the step of a hidden matrix divided by the number n of its inputs:

    w ← w − (scale/n)·lr·step·o₀·exp(exponent·o₁)

All other tensors, those of the first and the last layer among them, take the whole step.`,
		Differs: append([]string{
			"Which matrices are hidden is said by hidden, since an optimizer does not see the whole network.",
			"The rest of the parametrisation belongs to the model, and model.kind mup has it: outputs divided by the width, and a last layer that starts at 0.",
			"Gradients with NaN halt the job, as with every optimizer. The reference takes 0 for them.",
		}, differsLearned...),
		Hypers: append(learnedHypers(),
			word("hidden", "", nil, "patterns of hidden matrices, with commas between them, such as fc2.weight"),
			number("scale", 1, 0, inf, "factor of their steps")),
		New32: newMuLO[float32],
		New64: newMuLO[float64],
	})
}

func newMuLO[T Float](v Values) (Rule[T], error) {
	r, err := makeLearned[T]("mu_lo", v)
	if err != nil {
		return nil, err
	}
	patterns, scale := strings.Split(v.String("hidden"), ","), v.Float("scale")
	r.scale = func(t *layout.Tensor) float64 {
		for _, p := range patterns {
			if isHidden(p, t) {
				return scale / float64(t.RowLen())
			}
		}
		return 1
	}
	r.spec.Idle = func(tensors []layout.Tensor) string {
		for _, p := range patterns {
			isBlank := strings.TrimSpace(p) == "" && len(patterns) > 1
			if !isBlank && !slices.ContainsFunc(tensors, func(t layout.Tensor) bool { return isHidden(p, &t) }) {
				return fmt.Sprintf("mu_lo: hidden=%q matches no matrix of the model, so it scales no step: name the hidden matrices, such as fc2.weight", strings.TrimSpace(p))
			}
		}
		return ""
	}
	return r, nil
}

// isHidden reports whether t is a matrix that the pattern names.
func isHidden(pattern string, t *layout.Tensor) bool {
	return pattern != "" && len(t.Shape) > 1 && Match(strings.TrimSpace(pattern), t.Name)
}

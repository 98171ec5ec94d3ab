package aggregate

import (
	"math"

	"tributary/internal/base/portable"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "qffl",
		Doc:     "q-fair weights: the higher a rank's loss, the more it counts",
		Paper:   "Li et al., Fair Resource Allocation in Federated Learning, ICLR 2020, arXiv:1905.10497 (q-FedAvg)",
		Formula: "Σ F^q·uₖ / Σ (q·F^(q−1)·‖uₖ‖² + L·F^q) with the losses F, L = 1/lr and uₖ = −L·deltaₖ, or the gradients (Li et al., arXiv:1905.10497, algorithm 2). The result is L times that, for an optimizer with rate lr, or 1 for deltas.",
		Notes: []string{
			"Assumes losses above 0, at the parameters from which a rank started.",
			"Not against a rank that reports a high loss.",
		},
		Hypers: []optim.Hyper{
			{Name: "q", Default: 0.2, Max: 100, Doc: "0 weighs all alike; the larger, the fairer"},
			{Name: "lr", Default: 0.1, Min: 1e-30, Max: math.Inf(1), Doc: "learning rate of the ranks: 1/L"},
			{Name: "vectors", Default: "deltas", Choices: []string{"deltas", "gradients"}, Doc: "what the ranks push"},
		},
		FromClients: func(lr, _, _ float64) map[string]any { return map[string]any{"lr": lr} },
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "qffl", NeedsLoss: true, Passes: []Pass{{Sums: Norms}}, Fold: FoldByNorm}, func(k *Step) {
				qFair(k, v.Float("q"), 1/v.Float("lr"), v.String("vectors") == "deltas")
			}}, nil
		},
	})
}

// qFair weighs rank k by L·Fₖ^q / Σ hⱼ with hⱼ = q·Fⱼ^(q−1)·‖uⱼ‖² + L·Fⱼ^q, where F are
// the losses and u the gradients, or −L times the deltas. All are divided by the
// greatest F^q, which changes nothing and keeps them finite.
func qFair(k *Step, q, l float64, deltas bool) {
	top, total := 0.0, 0.0
	for i := range k.M {
		top = max(top, k.Rows[i].Loss+qFairEps)
	}
	if k.Idle = !(top > 0); k.Idle {
		return
	}
	power := portable.Pow(top, q)
	for i := range k.M {
		loss := max(k.Rows[i].Loss+qFairEps, qFairEps)
		f, square := portable.Pow(loss/top, q), k.Sums[0][i]
		if deltas {
			square = float64(square * l * l)
		}
		k.Weights[i] = float64(l * f)
		if k.Own[i] = portable.Pow(loss, q); !(power > 1e-300 && power < 1e300) {
			k.Own[i] = f // no float64 has what a client weighs by itself
		}
		total += float64(q*f/loss*square) + float64(l*f)
	}
	for i := range k.M {
		k.Weights[i] /= total
	}
}

// qFairEps is added to losses, as in the reference code.
const qFairEps = 1e-10

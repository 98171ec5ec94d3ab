package aggregate

import (
	"math/bits"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "fednova",
		Doc:     "the mean of the deltas per local step, times the mean number of local steps, so that more steps give a client no more weight",
		Paper:   "Wang et al., Tackling the Objective Inconsistency Problem, NeurIPS 2020, arXiv:2007.07481",
		Formula: "Clients that take more local steps move further, and the mean of their deltas would lean to their minimum. Here each delta is divided by what its steps add up to, aₖ, and their mean multiplied by Σ pₖ·aₖ (Wang et al., arXiv:2007.07481). aₖ is the number of steps, which travels with the delta; with momentum or prox it is what a constant gradient would add up to. A federated job fills in both.",
		Notes: []string{
			"Assumes the same local rate for all.",
			"By examples pₖ is the mass as a part of all.",
			"Not against a rank that says it took fewer steps.",
		},
		By: ByExamples,
		Hypers: []optim.Hyper{
			{Name: "momentum", Default: 0.0, Max: optim.Below1, Doc: "of the local steps"},
			{Name: "prox", Default: 0.0, Max: 1, Doc: "local learning rate times the pull μ of local models back to the server's"},
		},
		FromClients: func(lr, mu, momentum float64) map[string]any {
			return map[string]any{"momentum": momentum, "prox": float64(lr * mu)}
		},
		New: func(v Values) (Solver, error) {
			momentum, prox := v.Float("momentum"), v.Float("prox")
			if momentum > 0 && prox > 0 {
				return nil, &optim.HyperError{Rule: "fednova", Name: "prox", Text: "fednova: no mass is known for local steps with both momentum and prox: want one of them 0"}
			}
			return &solver{Spec{Name: "fednova", By: v.By, Fold: FoldByMeta}, func(k *Step) { fedNova(k, momentum, prox) }}, nil
		},
	})
}

// LocalMomentum returns the momentum that the valid rule c assumes of the clients' steps of SGD. ok is false if the rule
// does not weigh by those steps.
func LocalMomentum(c Config) (momentum float64, ok bool) {
	if c.Rule != "fednova" {
		return 0, false
	}
	d, _ := Lookup(c.Rule)
	v, err := (&optim.Def{Name: d.Name, Hypers: d.Hypers}).Resolve(c.Hyper)
	if err != nil {
		return 0, false
	}
	return v.Float("momentum"), true
}

// fedNova weighs contribution i by τ·pᵢ/aᵢ, with pᵢ its part of the examples, aᵢ
// what its local steps add up to and τ = Σ pᵢ·aᵢ, or, with prox, the mean number of
// steps.
func fedNova(k *Step, momentum, prox float64) {
	if k.average(); k.Idle {
		return
	}
	total := 0.0
	for i := range k.M {
		steps := max(1, k.Rows[i].Steps)
		mass := localMass(steps, momentum, prox)
		if prox > 0 {
			total += float64(k.Weights[i] * float64(steps))
		} else {
			total += float64(k.Weights[i] * mass)
		}
		k.Weights[i] /= mass
		k.Own[i] /= mass
	}
	for i := range k.M {
		k.Weights[i] = float64(k.Weights[i] * total)
	}
}

// localMass returns how many times a constant gradient counts in the sum of n = steps local steps: n without momentum
// and prox, Σ (1−prox)ʲ with prox, and Σₖ Σⱼ momentumʲ (j < k ≤ n) with momentum.
func localMass(steps uint64, momentum, prox float64) float64 {
	n := float64(steps)
	if momentum > 0 {
		return (n - float64(momentum*powers(momentum, steps))) / (1 - momentum)
	}
	return powers(1-prox, steps)
}

// powers returns Σ xʲ for j below n. It works by doubling, because n comes from a worker and may be arbitrarily large.
func powers(x float64, n uint64) float64 {
	if x == 1 {
		return float64(n)
	}
	sum, power := 0.0, 1.0 // of the leading bits of n
	for bit := bits.Len64(n) - 1; bit >= 0; bit-- {
		sum, power = sum+float64(power*sum), float64(power*power)
		if n>>bit&1 == 1 {
			sum, power = 1+float64(x*sum), float64(x*power)
		}
	}
	return sum
}

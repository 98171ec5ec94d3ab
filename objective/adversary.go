package objective

import (
	"slices"

	"tributary/optim"
	"tributary/tape"
)

// Adversarial is the name of the column that holds the model's logits for adversarial examples, which [Loss.Attack]
// creates.
const Adversarial = "adversarial"

// attack are the hyper-parameters of objectives with adversarial copies.
func attack(eps, step float64, iterations int) []optim.Hyper {
	return []optim.Hyper{
		number("eps", eps, 0, 1, "how far any feature may be moved; features are from 0 to 1"), number("step", step, 0, 1, "by how much in each iteration"),
		{Name: "iterations", Default: iterations, Min: 0, Max: 1 << 10, Doc: "gradients by the features that a step takes beside its own"},
	}
}

// Attack overwrites moved with adversarial examples for the inputs x. It starts from a random perturbation of x and
// runs projected gradient ascent. by must write the gradient at the current moved to g.
func (l *Loss) Attack(x, moved []float32, by func(g []float32)) {
	eps, step, k := l.batch.Float("eps"), l.batch.Float("step"), l.batch.moment.Own.WithString(Adversarial)
	for i := range x {
		moved[i] = float32(eps * (2*k.Float64(uint64(i)) - 1))
	}
	l.slope = slices.Grow(l.slope[:0], len(x))[:len(x)]
	climb(x, moved, l.slope, eps, step, l.batch.Hyper.Int("iterations"), by)
}

// climb is Attack with moved holding by how much the copies are away at first, and room
// for their gradient in g.
func climb(x, moved, g []float32, eps, step float64, iterations int, by func(g []float32)) {
	for i := range x {
		moved[i] = min(max(x[i]+moved[i], 0), 1)
	}
	for range iterations {
		by(g)
		for i, v := range moved {
			switch {
			case g[i] > 0:
				v += float32(step)
			case g[i] < 0:
				v -= float32(step)
			}
			moved[i] = min(max(v, x[i]-float32(eps), 0), x[i]+float32(eps), 1)
		}
	}
}

// Climb returns the gradient of the attack's objective, [Def.Against], with respect to the logits of the adversarial
// examples. The batch must have the columns [Adversarial] and `logits`.
func (l *Loss) Climb() []float64 {
	l.grads = tape.Grad(l.grads[:0], l.Against(&l.batch).Sum(), l.batch.Get(Adversarial))
	return l.grads[0].Data()
}

func init() {
	Register(Def{
		Name:  "comp_sum_adversarial",
		Doc:   "comp_sum that resists adversarial changes of the features",
		Paper: "Mao, Mohri and Zhong, arXiv:2304.07288, recalled",
		Formula: `With the scores z of an example and z' of its adversarial copy, and D_k = (z'_y − z'_k) − (z_y − z_k),

    comp_sum(z/rho) + nu·|D|

The copy maximises |D|.`,
		Notes: []string{"Recalled: the paper's body could not be read again.", "|D| grows with the scores: with nu 1 a small network learns nothing.", "A step costs iterations more gradients."},
		Hypers: append(attack(0.1, 0.02, 7), number("tau", 1, 0, inf, "as for comp_sum"), number("cap", 80, 0, 700, "as for comp_sum"), number("rho", 1, 1e-9, inf, "what scores are divided by"),
			number("nu", 0.3, 0, inf, "weight of the copies")),
		Against: (*Batch).shift, Metrics: []Metric{robustMetric},
		Loss: func(b *Batch) tape.Value {
			z := b.Get("logits").Scale(1 / b.Float("rho"))
			return b.compSum(z.LogSumExp().Sub(z.GatherCols(b.Labels))).Add(b.shift().Scale(b.Float("nu")))
		},
	})
}

// shift is by how much copies change the lead of the right class over the others.
func (b *Batch) shift() tape.Value {
	d := b.Get(Adversarial).Sub(b.Get("logits"))
	d = b.allowed(d.GatherCols(b.Labels).Sub(d))
	return d.Mul(d).SumRows().Sqrt()
}

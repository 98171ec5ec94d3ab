package objective

import (
	"math"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// TargetDomain is the column with the scores of unlabelled examples of the other domain.
const TargetDomain = "target_domain"

func init() {
	game := Problem{Features: true, Game: true, Rival: "domain.", Data: "domains"}
	Register(Def{
		Name:  "dann",
		Doc:   "domain-adversarial training: learns features from which a discriminator cannot tell labelled examples from those of a target domain",
		Paper: "Ganin et al., JMLR 2016, arXiv:1505.07818; Acuna et al., ICLR 2022, arXiv:2202.05352",
		Formula: `With the input f of the last layer and a linear discriminator d, the model minimises and d maximises

    −ln p_y + alpha·D,  D = (mean over the source of ln σ(d(f)) + mean over the target of ln(1 − σ(d(f))))/2`,
		Notes: []string{"The discriminator is objective.domain.*. The value of a step is the cross-entropy alone."},
		Hypers: []optim.Hyper{number("alpha", 1, 0, inf, "weight of D"), number("reversal", 1, 0, inf, "factor of D's gradient by the features; 0 trains on the source alone"),
			{Name: "bounded", Default: true, Doc: "d sees tanh f: else ReLU features beat it by growing without end"}},
		Columns: []string{TargetDomain}, Problem: game, Unweighted: true,
		Own: func(v optim.Values, _ int) []layout.Tensor { return rivalLayer("domain.1", Width(v), 1) },
		Loss: func(b *Batch) tape.Value {
			task, f := b.crossEntropy().Mean(), b.Get(Features)
			if b.Hyper.Bool("bounded") {
				f = f.Tanh()
			}
			d := b.rival("domain.1", f.Reverse(-b.Float("reversal")))
			return steered(task, task.Sub(b.domainLoss(d).Mean().Scale(b.Float("alpha"))))
		},
	})
	Register(Def{
		Name:  "cdan",
		Doc:   "domain-adversarial training whose discriminator also sees the predicted class; with the optimizer sam it is SDAT",
		Paper: "Long et al., NeurIPS 2018, arXiv:1705.10667; Rangwani et al., ICML 2022, arXiv:2206.08213; val-iisc/SDAT examples/cdan_mcc_sdat.py",
		Formula: `As dann, with a discriminator of one hidden layer on the outer product of the probabilities p (constant) and f:

    −ln p_y + trade_off·(D + class confusion on the target, with mcc)

After i updates D's gradient by the features counts 2/(1 + exp(−i/reversal_steps)) − 1 times.`,
		Notes: []string{
			"With sam the first push is of cross-entropy and class confusion alone, so that only the task is smoothed.",
			"The discriminator is objective.domain.*, without the authors' batch normalization and dropout.",
		},
		Hypers: []optim.Hyper{
			number("trade_off", 1, 0, inf, "weight of the transfer losses"), number("reversal_steps", 1000, 1e-9, inf, "updates over which the reversal grows"),
			{Name: "hidden", Default: 8, Min: 1, Max: 1 << 10, Doc: "units of the discriminator"},
			{Name: "entropy_conditioning", Default: false, Doc: "confident examples count more in D"},
			{Name: "mcc", Default: false, Doc: "minimum class confusion (Jin et al., ECCV 2020)"}, number("temperature", 2.5, 1e-9, inf, "of the class confusion"),
		},
		Columns: []string{TargetDomain}, Problem: game, Unweighted: true,
		Own: func(v optim.Values, classes int) []layout.Tensor {
			return append(rivalLayer("domain.1", classes*Width(v), v.Int("hidden")), rivalLayer("domain.2", v.Int("hidden"), 1)...)
		},
		Loss: func(b *Batch) tape.Value {
			task, confusion := b.crossEntropy().Mean(), b.classConfusion()
			if b.moment.Stage.Probe {
				return steered(task, task.Add(confusion))
			}
			return steered(task, task.Add(confusion.Sub(b.conditioned()).Scale(b.Float("trade_off"))))
		},
	})
}

// rivalLayer are the tensors of a linear layer.
func rivalLayer(name string, in, out int) []layout.Tensor {
	size := 1 / math.Sqrt(float64(in))
	return []layout.Tensor{own(name+".weight", size, out, in), own(name+".bias", size, 1, out)}
}

// rival applies a linear layer of the player that maximises.
func (b *Batch) rival(name string, x tape.Value) tape.Value {
	return b.Get(name + ".weight").Reverse(1).Dot(x.T()).T().Add(b.Get(name + ".bias").Reverse(1))
}

// domainLoss is the cross-entropy of each of the discriminator's scores; the source is class 1.
func (b *Batch) domainLoss(d tape.Value) tape.Value {
	sign := b.tape.Full(d.Rows(), 1, 1)
	for i := range b.Labels {
		sign.Data()[i] = -1
	}
	return d.Mul(sign).Softplus()
}

// conditioned is the loss of cdan's discriminator.
func (b *Batch) conditioned() tape.Value {
	reversal := 1.0
	if u := b.moment.Stage.Update; u > 0 {
		reversal = math.Tanh(float64(u-1) / b.Float("reversal_steps") / 2)
	}
	p, f := b.Get("logits").T().ConcatCols(b.Get(TargetDomain).T()).T().Softmax().Detach(), b.Get(Features).Reverse(-reversal).T()
	w, hidden := b.Get("domain.1.weight").Reverse(1), b.Get("domain.1.bias").Reverse(1)
	for class := range p.Cols() { // without writing out the outer product
		hidden = hidden.Add(w.Columns(class*f.Rows(), (class+1)*f.Rows()).Dot(f).T().Mul(p.Columns(class, class+1)))
	}
	loss := b.domainLoss(b.rival("domain.2", hidden.Above(0)))
	if b.Hyper.Bool("entropy_conditioning") {
		loss = loss.Mul(certainty(p))
	}
	return loss.Mean()
}

// certainty are constant weights of examples, 1 in the mean, greater at a low entropy.
func certainty(p tape.Value) tape.Value {
	w := p.Mul(p.Plus(1e-5).Log()).SumRows().Exp().Plus(1).Detach()
	return w.Div(w.Mean())
}

// classConfusion is how much the target's predictions are spread over several classes; 0 without mcc.
func (b *Batch) classConfusion() tape.Value {
	if !b.Hyper.Bool("mcc") {
		return b.tape.Number(0)
	}
	q := b.Get(TargetDomain).Scale(1 / b.Float("temperature")).Softmax()
	m := q.Mul(certainty(q)).T().Dot(q)
	return m.GatherCols(b.every(0, 1, m.Rows())).Div(m.SumRows().Plus(1e-100)).Mean().Neg().Plus(1)
}

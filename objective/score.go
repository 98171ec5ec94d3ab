package objective

import "tributary/tape"

func init() {
	Register(Def{
		Name:  "score",
		Doc:   "resists adversarial changes of the features, without losing accuracy for it",
		Paper: "Pang et al., ICML 2022, arXiv:2202.10103; P2333/SCORE core/utils/trades.py, without_DDPM/train_cifar.py",
		Formula: `With the probabilities p of an example, p' of its adversarial copy, the smoothed label t and a distance D,

    trades: (D(p, t) + beta·D(p', p) − bound)₊, where the copy maximises D(p', p)
    pgd:    (D(p', t) − bound)₊, where the copy maximises its distance from the unsmoothed label

bound is D between a label and the distribution that gives it 1 − clip, and spreads clip over the other classes.`,
		Notes: []string{"A step costs iterations more gradients.", "The authors' forms with KL, and their clipping of the second term alone, are left out."},
		Hypers: append(attack(8.0/255, 2.0/255, 10), number("beta", 4, 0, inf, "weight of the copies"), number("label_smoothing", 0, 0, 1, "share of the label that goes to other classes"),
			oneOf("distance", "the squared error, a norm, the square of l1, the Jensen–Shannon divergence or its root", "squared", "l1", "l2", "linf", "l1_squared", "js", "js_root"),
			oneOf("form", "see the formula", "trades", "pgd"), number("clip", 0, 0, 1, "examples nearer to their label than this have no loss")),
		Metrics: []Metric{robustMetric},
		Against: func(b *Batch) tape.Value {
			if b.is("form", "pgd") {
				return b.distanceFromLabel(b.Get(Adversarial).Softmax(), 0)
			}
			return b.apart(b.Get("logits").Softmax())
		},
		Loss: (*Batch).scoreLoss,
	})
}

func (b *Batch) scoreLoss() (loss tape.Value) {
	if smoothing := b.Float("label_smoothing"); b.is("form", "pgd") {
		loss = b.distanceFromLabel(b.Get(Adversarial).Softmax(), smoothing)
	} else {
		p := b.Get("logits").Softmax()
		loss = b.distanceFromLabel(p, smoothing).Add(b.apart(p).Scale(b.Float("beta")))
	}
	if clip := b.Float("clip"); clip > 0 {
		bound := b.distanceFromLabel(b.smoothedLabels(b.Get("logits").Cols(), clip), 0)
		return loss.Sub(bound).Above(0)
	}
	return loss
}

// smoothedLabels returns the distributions over k classes that give each example's label 1 − smoothing.
func (b *Batch) smoothedLabels(k int, smoothing float64) tape.Value {
	lead, other := b.leadOfLabels(k, smoothing)
	return lead.Plus(other)
}

// leadOfLabels returns by how much each smoothed label exceeds other, the probability of each wrong class.
func (b *Batch) leadOfLabels(k int, smoothing float64) (lead tape.Value, other float64) {
	other = smoothing / float64(max(1, k-1))
	return b.tape.Full(len(b.Labels), 1, 1-float64(k)*other).ScatterCols(b.Labels, k), other
}

// distanceFromLabel returns the distance of each row of p from its smoothed label.
func (b *Batch) distanceFromLabel(p tape.Value, smoothing float64) tape.Value {
	lead, other := b.leadOfLabels(p.Cols(), smoothing)
	return b.distance(p, lead.Plus(other), p.Sub(lead).Plus(-other))
}

// apart returns the distance of the probabilities of the copies from p.
func (b *Batch) apart(p tape.Value) tape.Value {
	q := b.Get(Adversarial).Softmax()
	return b.distance(q, p, q.Sub(p))
}

// distance returns the distances between the rows of p and q. The caller passes d = p − q, whose rounding is part of
// the results of stored jobs.
func (b *Batch) distance(p, q, d tape.Value) tape.Value {
	switch b.Hyper.String("distance") {
	case "l1":
		return d.Abs().SumRows()
	case "l2":
		return d.Mul(d).SumRows().Sqrt()
	case "linf":
		return greatestOfRows(d.Abs())
	case "l1_squared":
		l1 := d.Abs().SumRows()
		return l1.Mul(l1)
	case "js":
		return jensenShannon(p, q)
	case "js_root":
		return jensenShannon(p, q).Above(0).Sqrt()
	}
	return d.Mul(d).SumRows()
}

// greatestOfRows returns the greatest element of each row, with its gradient.
func greatestOfRows(x tape.Value) tape.Value {
	greatest := x.Columns(0, 1)
	for j := 1; j < x.Cols(); j++ {
		greatest = greatest.Max(x.Columns(j, j+1))
	}
	return greatest
}

// jensenShannon returns the Jensen–Shannon divergence between the rows of p and q, where 0·ln 0 is 0.
func jensenShannon(p, q tape.Value) tape.Value {
	const tiny = 1e-100
	logMean := p.Add(q).Scale(0.5).Plus(tiny).Log()
	fromMean := func(x tape.Value) tape.Value { return x.Mul(x.Plus(tiny).Log().Sub(logMean)) }
	return fromMean(p).Add(fromMean(q)).SumRows().Scale(0.5)
}

package objective

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

var adversary, ratio = network("adversary"), network("ratio")

func init() {
	road := Def{
		Name:  "road",
		Doc:   "keeps an adversary from guessing the group of people from their score, most where it finds that easy",
		Paper: "Grari et al., arXiv:2310.18413; axa-rev-research/ROAD-fairness models/Road.py, Broad.py",
		Formula: `With f the score of class 1 less that of class 0, an adversary g and its loss l in guessing the group (0 or 1) from f,

    −ln p_y − lambda·r·l, where r has the mean 1 in each group
    broad   r = exp(−l/tau)/mean
    road    r = a/mean, where a network a descends along r·l + tau·r·ln r

while g descends along l.`,
		Notes: []string{
			"The networks are objective.*, and every step moves model, adversary and ratios at once; the authors take 50 steps of each first. Give them a greater rate with optimizer.groups.",
			"Here a sees score and group, so it can only imitate broad. In road_features it sees the features, as the authors' does.",
			"lambda from 1 to 5 and tau from 0.1 to 0.7 are the authors'. A rank's ratios are those of its own batch.",
		},
		Hypers: []optim.Hyper{
			{Name: "variant", Default: "broad", Choices: []string{"broad", "road"}, Doc: "where the ratios come from"}, number("lambda", 1, 0, inf, "weight of the adversary"), number("tau", 0.5, 1e-9, inf, "how even the ratios are"),
			{Name: "equalized_odds", Default: false, Doc: "adversary and ratios know the label, too: groups may differ as far as it does"},
		},
		Columns: []string{"group"},
		Classes: 2, Unweighted: true, Signed: true, Metrics: []Metric{gapMetric},
		Own: func(optim.Values, int) []layout.Tensor {
			return append(adversary.tensors(2, 8), ratio.tensors(3, 8)...)
		},
		Loss: func(b *Batch) tape.Value {
			y, f := b.knownLabel(), b.lead()
			return b.fair(f, func(f tape.Value, fixed bool) tape.Value { return adversary.of(b, f.ConcatCols(y), fixed) },
				func() tape.Value {
					return ratio.of(b, f.Detach().ConcatCols(y).ConcatCols(b.Get("group")), false).Exp()
				})
		},
	}
	Register(road)
	Register(Def{
		Name:    "road_features",
		Doc:     "road with ratios that a network computes from the features, so that it finds the regions in which a model is unfair",
		Paper:   "Grari et al., arXiv:2310.18413; axa-rev-research/ROAD-fairness models/Road.py",
		Formula: "The loss of road in its variant road, with the features x, the group s and a network h of 64 and 32 ReLU units:\n\n    a = exp(h(x, s))",
		Notes: []string{
			"x is the input of the model's last layer: the data's features with model.kind=softmax, and otherwise the last hidden layer. The authors' x is always the data's features, which you can pass from Python.",
			"The networks are objective.*, and every step moves model, adversary and ratios at once. h is clipped to ±30.",
		},
		Hypers:  road.Hypers[1:],
		Columns: road.Columns,
		Classes: 2, Unweighted: true, Signed: true, Metrics: road.Metrics,
		Problem: Problem{Features: true},
		Own: func(v optim.Values, _ int) []layout.Tensor {
			return slices.Concat(adversary.tensors(2, 8), rivalLayer("ratio.1", Width(v)+2, 64), rivalLayer("ratio.2", 64, 32), rivalLayer("ratio.3", 32, 1))
		},
		Loss: func(b *Batch) tape.Value {
			y := b.knownLabel()
			return b.fair(b.lead(), func(f tape.Value, fixed bool) tape.Value { return adversary.of(b, f.ConcatCols(y), fixed) }, b.ratiosOfFeatures)
		},
	})
}

// knownLabel returns what adversary and ratios know of the labels: the labels with equalized_odds, and otherwise zeros.
func (b *Batch) knownLabel() tape.Value {
	if b.Hyper.Bool("equalized_odds") {
		return b.tape.Full(len(b.Labels), 1, 1).ScatterCols(b.Labels, 2).Columns(1, 2)
	}
	return b.tape.Full(len(b.Labels), 1, 0)
}

// ratiosOfFeatures returns the ratios of road_features before they are normalised. The features get no gradient.
func (b *Batch) ratiosOfFeatures() tape.Value {
	layer := func(x tape.Value, weight, bias string) tape.Value { return x.Dot(b.Get(weight).T()).Add(b.Get(bias)) }
	h := b.Get(Features).Detach().ConcatCols(b.Get("group")).ConcatCols(b.knownLabel())
	h = layer(h, "ratio.1.weight", "ratio.1.bias").Above(0)
	h = layer(h, "ratio.2.weight", "ratio.2.bias").Above(0)
	return layer(h, "ratio.3.weight", "ratio.3.bias").Clip(-30, 30).Exp()
}

// fair is the loss of road for the scores f. guess are the adversary's scores, without a
// gradient by its own parameters if they are fixed; a are what the ratios of the variant road come from.
func (b *Batch) fair(f tape.Value, guess func(f tape.Value, fixed bool) tape.Value, a func() tape.Value) tape.Value {
	s, lambda, tau := b.Get("group"), b.Float("lambda"), b.Float("tau")
	wrong := func(guess tape.Value) tape.Value { return guess.Softplus().Sub(guess.Mul(s)) }
	l := wrong(guess(f, true))
	others := wrong(guess(f.Detach(), false)).Mean()
	var r tape.Value
	if b.Hyper["variant"] != "broad" {
		r = b.even(a())
		others = others.Add(r.Mul(l.Detach()).Add(r.Mul(r.Log()).Scale(tau)).Mean())
	} else {
		r = b.even(b.likely(l.Scale(-1 / tau)))
	}
	value := f.Softplus().Sub(f.Mul(b.tape.Full(len(b.Labels), 1, 1).ScatterCols(b.Labels, 2).Columns(1, 2))).Mean().Sub(r.Detach().Mul(l).Mean().Scale(lambda))
	return steered(value, value.Add(others))
}

// group are the groups of examples, 0 or 1.
func (b *Batch) group() []int {
	of := b.tape.Ints(len(b.Labels))
	for i, s := range b.Get("group").Data() {
		if s > 0.5 {
			of[i] = 1
		}
	}
	return of
}

// even divides a by its mean over the group.
func (b *Batch) even(a tape.Value) tape.Value {
	of := b.group()
	n := b.tape.Full(a.Rows(), 1, 1).Scatter(of, 2)
	return a.Div(a.Scatter(of, 2).Gather(of).Div(n.Gather(of)))
}

// likely is eᵃ but for a factor of each group, without a gradient.
func (b *Batch) likely(a tape.Value) tape.Value {
	of, top := b.group(), [2]float64{math.Inf(-1), math.Inf(-1)}
	for i, x := range a.Data() {
		top[of[i]] = max(top[of[i]], x)
	}
	out := b.tape.Full(a.Rows(), 1, 0)
	for i, x := range a.Data() {
		out.Data()[i] = math.Exp(x - top[of[i]])
	}
	return out
}

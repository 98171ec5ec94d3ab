package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "latency_nas",
		Doc:   "chooses between operations of a network by its loss and by the time that they take",
		Paper: "Xu et al., arXiv:2001.06392",
		Formula: `With a row of alpha for each place in the network and e = softmax(alpha), row by row,

    −ln p_y + lambda·t(e)
    fit   (t(e) − time)², over given e and their times, less their mean and over their deviation

where t is a network of one ReLU layer.`,
		Notes: []string{
			"A job searches one place: the width of one more ReLU layer behind the model. The last of times is that of all its units, each before that of half as many. With so few choices t is e·times, and nothing is fitted.",
			"Weights learn from every other example of a batch and alpha from the rest; the paper keeps a validation set.",
			"The width with the greatest objective.alpha is evaluated and predicts. The paper trains its choice again from the start; here the weights of each width learn from its own loss and not from that of the mixture.",
			"Workers in Go search networks of their own. Columns beside the scores: alpha, and w1, b1, w2 and b2 of t; with fit encodings and times, and no scores.",
		},
		Hypers: []optim.Hyper{number("lambda", 0.03, 0, inf, "weight of the time"), {Name: "fit", Default: false, Doc: "the loss of t itself, for workers in Go"},
			{Name: "width", Default: 128, Min: 2, Max: 4096, Doc: "of the widest choice"},
			{Name: "times", Default: optim.List{1, 2, 4, 8, 16}, Max: 1e9, Doc: "what each choice costs, the narrowest first"}},
		Unweighted: true,
		Encoder:    &Encoder{Features: func(v optim.Values) int { return v.Int("width") }},
		Own: func(v optim.Values, classes int) []layout.Tensor {
			choices := max(1, len(v.List("times")))
			return append(headTensors(v.Int("width"), choices*classes), layout.Tensor{Name: "alpha", Shape: []int{1, choices}, Len: choices, NoDecay: true})
		},
		Answer: func(b *Batch) tape.Value { return b.ofWidth(first(b.Get("alpha"))[0]) },
		Loss: func(b *Batch) tape.Value {
			if b.Has("w1") {
				return b.withPredictor()
			}
			e, n := b.Get("alpha").Softmax(), len(b.Labels)
			half := func(z tape.Value, from int) tape.Value { // the loss of every other example
				return z.LogSoftmax().GatherCols(b.Labels).Gather(b.every(from, 2, (n+1-from)/2)).Mean().Neg()
			}
			mixed, alone, times := b.tape.Number(0), b.tape.Number(0), b.tape.Full(1, e.Cols(), 0)
			for j := range e.Cols() {
				z := b.ofWidth(j)
				mixed, alone = mixed.Add(z.Detach().Mul(e.Columns(j, j+1))), alone.Add(half(z, 0))
			}
			copy(times.Data(), b.Hyper.List("times"))
			value := half(mixed, 1).Add(e.Mul(times).Sum().Scale(b.Float("lambda")))
			return steered(value, value.Add(alone))
		},
	})
}

// ofWidth are the scores of choice j, which has the first of the units and a head of its own.
func (b *Batch) ofWidth(j int) tape.Value {
	h, w, choices := b.Get("logits"), b.Get("head.weight"), b.Get("alpha").Cols()
	width, k := max(1, h.Cols()>>(choices-1-j)), w.Cols()/choices
	return h.Columns(0, width).Above(0).Dot(b.rowsOf(w.Columns(j*k, (j+1)*k), 0, width)).Add(b.Get("head.bias").Columns(j*k, (j+1)*k))
}

// withPredictor is the loss with a network that predicts the time, or that network's own.
func (b *Batch) withPredictor() tape.Value {
	time := func(e tape.Value) tape.Value {
		return e.Dot(b.Get("w1").T()).Add(b.Get("b1").T()).Above(0).Dot(b.Get("w2").T()).Add(b.Get("b2").T())
	}
	if b.Hyper.Bool("fit") {
		t := b.Get("times")
		far := t.Sub(t.Mean())
		scale := far.Mul(far).Mean().Sqrt()
		far = time(b.Get("encodings")).Sub(far.Div(scale.Max(b.tape.Number(1e-300))))
		return far.Mul(far).Mean()
	}
	s := b.Get("alpha").Softmax()
	e := s.T().Columns(0, 1).T()
	for i := 1; i < s.Rows(); i++ {
		e = e.ConcatCols(s.T().Columns(i, i+1).T())
	}
	return b.crossEntropy().Mean().Add(time(e).Sum().Scale(b.Float("lambda")))
}

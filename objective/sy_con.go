package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "sy_con",
		Doc:   "learns representations of one task after the other, keeping those of the tasks before",
		Paper: "Cha and Moon, arXiv:2306.05101v1; csm9493/PNR cassle/losses/pnr.py",
		Formula: `With unit vectors q of an example and k of another view of it, p predicted from q, o of the model before this task, and N those of other examples, of both models,

    −ln softmax₀([q·k, q·N]/tau) − ln softmax₀([p·o, p·N]/tau_distill)`,
		Notes: []string{
			"The model puts out the representation. A linear probe learns the labels from it without changing it, and is what is evaluated.",
			"objective.past names the model of the task before; without it there is no second term.",
			"In the form moco, k comes from the shadow (optimizer.shadow, by default at the rate 0.01), and N from a queue that each rank keeps. In the form simclr, N are the other examples of the batch: federated jobs need that form.",
			"Views are made by noise and masks, and p by one linear layer: the paper has augmentations of images and an mlp.",
			"Workers in Go may give the vectors as columns: q, k, p, z_old, queue_key and queue_old; or z1, z2, p1, p2, f1 and f2.",
		},
		Hypers: append([]optim.Hyper{
			{Name: "form", Default: "moco", Choices: []string{"moco", "simclr"}, Doc: "where the other examples come from"},
			number("tau", 0.2, 1e-9, inf, "temperature"), number("tau_distill", 0.2, 1e-9, inf, "temperature of the second term, in the form moco"),
			{Name: "features", Default: 24, Min: 2, Max: 128, Doc: "length of the representation"},
			{Name: "queue", Default: 128, Min: 1, Max: 1024, Doc: "examples in the queue, in the form moco"},
		}, distortion...),
		Unweighted: true,
		Encoder: &Encoder{Views: true, Features: func(v optim.Values) int { return v.Int("features") },
			Queue: func(v optim.Values) int {
				if v.String("form") == "simclr" {
					return 0
				}
				return 2 * v.Int("features") * v.Int("queue")
			}},
		Memory: func(optim.Values) float64 { return 0 },
		Shadow: func(v optim.Values) optim.ShadowSpec {
			if v.String("form") == "simclr" {
				return optim.ShadowSpec{}
			}
			return optim.ShadowSpec{Rate: 0.01}
		},
		Own: func(v optim.Values, classes int) []layout.Tensor {
			n := v.Int("features")
			return append(headTensors(n, classes), own("predictor", 0.2, n, n))
		},
		Answer: (*Batch).probe,
		Loss: func(b *Batch) tape.Value {
			if !b.Has(View) {
				return b.syConOfColumns()
			}
			return b.syConOfViews().Sub(b.probe().LogSoftmax().GatherCols(b.Labels).Mean())
		},
	})
}

// probe are the scores of a linear classifier of the representation. Unit vectors are
// lengthened, so that it learns at the model's rate.
func (b *Batch) probe() tape.Value {
	return direction(b.Get("logits").Detach()).Scale(8).Dot(b.Get("head.weight")).Add(b.Get("head.bias"))
}

// syConOfViews is the loss of what the models make of two views.
func (b *Batch) syConOfViews() tape.Value {
	n, raw := len(b.Labels), stacked(b.Get("logits"), b.Get(View))
	z, p, o := direction(raw), direction(raw.Dot(b.Get("predictor"))), b.rowsOf(raw, 0, 0)
	if b.Has(OfPast) {
		o = direction(b.Get(OfPast))
	}
	if b.Hyper.String("form") == "simclr" {
		return b.simCLR(z, p, o)
	}
	k, size := direction(b.Get(OfShadow)), b.Hyper.Int("queue")
	queues := b.tape.Matrix(2*size, z.Cols(), b.Get(Memory).Data())
	keys, olds := b.rowsOf(queues, 0, size), b.rowsOf(queues, size, 2*size)
	enqueue := func(queue, x tape.Value) tape.Value {
		return b.rowsOf(stacked(b.rowsOf(x, 0, x.Rows()/2), queue), 0, size)
	}
	b.Set(Memory, stacked(enqueue(keys, k), enqueue(olds, o)))
	return b.moCo(z, k.Gather(b.others(n)), p, o, keys, olds)
}

// syConOfColumns is the loss of vectors that a worker has made itself.
func (b *Batch) syConOfColumns() tape.Value {
	if b.Hyper.String("form") == "simclr" {
		both := func(first, second string) tape.Value { return direction(stacked(b.Get(first), b.Get(second))) }
		return b.simCLR(both("z1", "z2"), both("p1", "p2"), both("f1", "f2"))
	}
	if !b.Has("z_old") {
		none := b.tape.Full(0, 0, 0)
		return b.moCo(b.Get("q"), b.Get("k"), none, none, b.Get("queue_key"), none)
	}
	return b.moCo(b.Get("q"), b.Get("k"), b.Get("p"), b.Get("z_old"), b.Get("queue_key"), b.Get("queue_old"))
}

// moCo is the form with queues. In the first task o has no rows.
func (b *Batch) moCo(q, k, p, o, keys, olds tape.Value) tape.Value {
	if o.Rows() == 0 {
		return contrast(q, k.Detach(), keys.Detach(), b.Float("tau")).Mean()
	}
	n := stacked(keys, olds).Detach()
	return contrast(q, k.Detach(), n, b.Float("tau")).Add(contrast(p, o.Detach(), n, b.Float("tau_distill"))).Mean()
}

// simCLR is the form without queues, of both views. In the first task o has no rows.
func (b *Batch) simCLR(z, p, o tape.Value) tape.Value {
	o = o.Detach()
	value := b.apartFrom(z, b.others(z.Rows()/2), z, z, o)
	if o.Rows() > 0 {
		value = value.Add(b.apartFrom(p, nil, o, o, z))
	}
	return value.Mean()
}

// direction divides rows by their lengths; a row of zeros stays.
func direction(a tape.Value) tape.Value {
	length := a.Mul(a).SumRows().Sqrt()
	return a.Div(length.Add(length.Step(0).Neg().Plus(1)))
}

// stacked has the rows of a and then those of b.
func stacked(a, b tape.Value) tape.Value { return a.T().ConcatCols(b.T()).T() }

// contrast is −ln softmax₀([q·k, q·N]/tau) of each row.
func contrast(q, k, n tape.Value, tau float64) tape.Value {
	near := q.Mul(k).SumRows().Scale(1 / tau)
	return near.ConcatCols(q.Dot(n.T()).Scale(1 / tau)).LogSumExp().Sub(near)
}

// others are the rows with the other view of each, of twice n.
func (b *Batch) others(n int) []int {
	of := b.tape.Ints(2 * n)
	for i := range of {
		of[i] = (i + n) % (2 * n)
	}
	return of
}

// apartFrom is −a·near + ln Σ exp(a·x) of each row, over the rows of x and y but its own, with
// products over tau. near are rows in the order of partner; nil: each its own.
func (b *Batch) apartFrom(a tape.Value, partner []int, near, x, y tape.Value) tape.Value {
	scale, n := 1/b.Float("tau"), a.Rows()
	if partner != nil {
		near = near.Gather(partner)
	}
	own := b.tape.Ints(n)
	for i := range own {
		own[i] = i
	}
	mask := b.tape.Full(n, 1, -1e300).ScatterCols(own, n)
	all := a.Dot(x.T()).Scale(scale).Add(mask)
	if y.Rows() > 0 {
		all = all.ConcatCols(a.Dot(y.T()).Scale(scale).Add(mask))
	}
	return all.LogSumExp().Sub(a.Mul(near).SumRows().Scale(scale))
}

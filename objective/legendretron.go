package objective

import (
	"fmt"
	"math"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "legendretron",
		Doc:   "learns, together with the model, how scores become probabilities",
		Paper: "Lam et al., ICML 2023; khflam/legendretron lib/models.py, lib/icnn.py",
		Formula: `With x the scores less that of the last class, a convex network N and σ = softplus,

    −ln p_y, p = softmax([∇F(x), 0]), F(x) = σ(w₁)·N(x) + σ(w₀)·‖x‖²/2`,
		Notes: []string{
			"The network's tensors are objective.*; optimizer.groups gives them a rule. Evaluation and tributary predict take their probabilities.",
			"On the built-in digits it is no better than cross-entropy; the paper's gains are on more than ten classes.",
			"How the network's layers are scaled follows from rank 0's first batch, once, when the job is submitted.",
			"The paper's weight decay of 0.001 is the update rule's.",
		},
		Hypers: []optim.Hyper{number("hidden", 4, 2, 64, "units of the network's layers, an even number"), number("depth", 4, 1, maxLink, "its layers")},
		Own:    link,
		Start:  func(b *Batch) { b.links(true) },
		Answer: func(b *Batch) tape.Value { return b.links(false).LogSoftmax() },
		Loss: func(b *Batch) tape.Value {
			u := b.links(false)
			return u.LogSumExp().Sub(u.GatherCols(b.Labels))
		},
	})
}

const maxLink = 8

// linkNames are the tensors of each layer of the link's network.
var linkNames = func() (all [maxLink + 1]struct{ z, zb, x, xb, a, ab, shift, scale string }) {
	for l := range all {
		n := &all[l]
		for at, name := range map[*string]string{&n.z: "z%d.weight", &n.zb: "z%d.bias", &n.x: "x%d.weight", &n.xb: "x%d.bias", &n.a: "a%d.weight", &n.ab: "a%d.bias", &n.shift: "n%d.shift", &n.scale: "n%d.logscale"} {
			*at = fmt.Sprintf(name, l)
		}
	}
	return all
}()

// link are the parameters of the network, of w₀ and of w₁.
func link(v optim.Values, classes int) []layout.Tensor {
	k, hidden, depth := classes-1, int(v.Float("hidden")), int(v.Float("depth"))
	all := []layout.Tensor{own("w0", 1, 1, 1), own("w1", 1, 1, 1)}
	affine := func(weight, bias string, out, in int) {
		all = append(all, own(weight, 1/math.Sqrt(float64(in)), out, in))
		if bias != "" {
			all = append(all, own(bias, 1/math.Sqrt(float64(in)), 1, out))
		}
	}
	affine(linkNames[0].z, linkNames[0].zb, hidden, k)
	for l := 1; l <= depth; l++ {
		n, units := linkNames[l], hidden/2
		if l == depth {
			n.zb, n.xb, units = "", "", 1
		} else {
			affine(n.a, n.ab, hidden-units, k)
		}
		affine(n.z, n.zb, units, hidden)
		affine(n.x, n.xb, units, k)
		all = append(all, own(n.shift, 0, 1, units), own(n.scale, 0, 1, units))
	}
	return all
}

// links are the potentials whose softmax are the probabilities. With first the layers are
// scaled so that the batch has mean 0 and deviation 1 in them.
func (b *Batch) links(first bool) tape.Value {
	x, depth := b.Get("logits"), int(b.Float("depth"))
	if k := b.Get(linkNames[0].z).Cols(); k < x.Cols() {
		x = x.Columns(0, k).Sub(x.Columns(k, k+1))
	}
	h := x.Dot(b.Get(linkNames[0].z).T()).Add(b.Get(linkNames[0].zb)).Softplus()
	for l := 1; ; l++ {
		n := &linkNames[l]
		v := h.Dot(b.Get(n.z).Softplus().T())
		if l < depth {
			v = v.Add(b.Get(n.zb))
		}
		v = v.Scale(1 / float64(h.Cols())).Add(x.Dot(b.Get(n.x).T()))
		if l < depth {
			v = v.Add(b.Get(n.xb))
		}
		if first {
			b.scaled(v, n.shift, n.scale)
		}
		v = v.Add(b.Get(n.shift)).Mul(b.Get(n.scale).Exp().Plus(0.001))
		if l == depth {
			f := b.Get("w1").Softplus().Mul(v).Add(b.Get("w0").Softplus().Mul(x.Mul(x).SumRows()).Scale(0.5))
			u := b.grad(f.Sum(), x)
			return u.ConcatCols(b.tape.Full(u.Rows(), 1, 0))
		}
		h = v.Softplus().ConcatCols(x.Dot(b.Get(n.a).T()).Add(b.Get(n.ab)).Softplus())
	}
}

// scaled sets shift and scale to those which make the columns of v standard.
func (b *Batch) scaled(v tape.Value, shift, scale string) {
	n := 1 / math.Max(1, float64(v.Rows()))
	mean := v.SumCols().Scale(n)
	far := v.Sub(mean)
	b.Set(shift, mean.Neg())
	b.Set(scale, far.Mul(far).SumCols().Scale(n).Sqrt().Plus(1e-6).Log().Neg())
}

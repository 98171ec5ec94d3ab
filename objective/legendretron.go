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

    −ln p_y, p = softmax([∇F(x), 0]), F(x) = σ(w₁)·N(x) + σ(w₀)·‖x‖²/2

With several blocks, x passes through the gradient of each block's own F in turn.`,
		Notes: []string{
			"The network's tensors are objective.*; optimizer.groups gives them an optimizer. Evaluation and tributary predict take their probabilities.",
			"On the built-in digits it is no better than cross-entropy; the paper's gains are on more than ten classes.",
			"How the network's layers are scaled follows from rank 0's first batch, once, when the job is submitted.",
			"The paper's weight decay of 0.001 is the optimizer's.",
			"For tables the authors take blocks 2, hidden 2 and depth 4, with Adam at 0.01 and a weight decay of 0.01.",
		},
		Hypers: []optim.Hyper{number("hidden", 4, 2, 64, "units of the network's layers, an even number"), number("depth", 4, 1, maxLink, "its layers"),
			{Name: "blocks", Default: 1, Min: 1, Max: maxBlocks, Doc: "functions F in the chain"}},
		Own:    link,
		Start:  func(b *Batch) { b.links(true) },
		Answer: func(b *Batch) tape.Value { return b.links(false).LogSoftmax() },
		Loss: func(b *Batch) tape.Value {
			u := b.links(false)
			return u.LogSumExp().Sub(u.GatherCols(b.Labels))
		},
	})
}

const maxLink, maxBlocks = 8, 4

// blockNames are the names of the tensors of one block of the link.
type blockNames struct {
	w0, w1 string
	layers [maxLink + 1]struct{ z, zb, x, xb, a, ab, shift, scale string }
}

// linkNames has the names of each block. The first block has no prefix, as in stored models with one block.
var linkNames = func() (all [maxBlocks]blockNames) {
	for i := range all {
		block, prefix := &all[i], ""
		if i > 0 {
			prefix = fmt.Sprintf("block%d.", i+1)
		}
		block.w0, block.w1 = prefix+"w0", prefix+"w1"
		for l := range block.layers {
			n := &block.layers[l]
			for at, name := range map[*string]string{&n.z: "z%d.weight", &n.zb: "z%d.bias", &n.x: "x%d.weight", &n.xb: "x%d.bias", &n.a: "a%d.weight", &n.ab: "a%d.bias", &n.shift: "n%d.shift", &n.scale: "n%d.logscale"} {
				*at = prefix + fmt.Sprintf(name, l)
			}
		}
	}
	return all
}()

// link returns the parameters of all blocks.
func link(v optim.Values, classes int) (all []layout.Tensor) {
	for i := range v.Int("blocks") {
		all = append(all, linkNames[i].tensors(v, classes)...)
	}
	return all
}

// tensors returns the parameters of the block's network, w₀ and w₁.
func (block *blockNames) tensors(v optim.Values, classes int) []layout.Tensor {
	k, hidden, depth := classes-1, int(v.Float("hidden")), int(v.Float("depth"))
	all := []layout.Tensor{own(block.w0, 1, 1, 1), own(block.w1, 1, 1, 1)}
	affine := func(weight, bias string, out, in int) {
		all = append(all, own(weight, 1/math.Sqrt(float64(in)), out, in))
		if bias != "" {
			all = append(all, own(bias, 1/math.Sqrt(float64(in)), 1, out))
		}
	}
	affine(block.layers[0].z, block.layers[0].zb, hidden, k)
	for l := 1; l <= depth; l++ {
		n, units := block.layers[l], hidden/2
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
	x := b.Get("logits")
	if k := b.Get(linkNames[0].layers[0].z).Cols(); k < x.Cols() {
		x = x.Columns(0, k).Sub(x.Columns(k, k+1))
	}
	for i := range b.Hyper.Int("blocks") {
		x = b.throughBlock(&linkNames[i], x, first)
	}
	return x.ConcatCols(b.tape.Full(x.Rows(), 1, 0))
}

// throughBlock returns the gradient of the block's convex function at x.
func (b *Batch) throughBlock(block *blockNames, x tape.Value, first bool) tape.Value {
	depth := int(b.Float("depth"))
	h := x.Dot(b.Get(block.layers[0].z).T()).Add(b.Get(block.layers[0].zb)).Softplus()
	for l := 1; ; l++ {
		n := &block.layers[l]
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
			f := b.Get(block.w1).Softplus().Mul(v).Add(b.Get(block.w0).Softplus().Mul(x.Mul(x).SumRows()).Scale(0.5))
			return b.grad(f.Sum(), x)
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

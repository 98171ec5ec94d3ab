package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "adadelta",
		Doc:   "scales each gradient by the ratio of recent steps to recent gradients",
		Paper: "Zeiler, 2012, arXiv:1212.5701; pytorch/pytorch torch/optim/adadelta.py",
		Formula: `With decay λ it does, for every element,

    g ← g + λ·w
    v ← ρ·v + (1−ρ)·g²
    d = g · √(u + ε) / √(v + ε)
    u ← ρ·u + (1−ρ)·d²
    w ← w − lr·d`,
		Differs: []string{"The learning rate and the coupled weight decay are PyTorch's; the paper has neither."},
		Hypers: []Hyper{
			rate(1),
			number("rho", 0.9, 0, 1, "decay rate of both running means"),
			number("eps", 1e-6, 0, inf, "added under both roots"),
			number("weight_decay", 0, 0, inf, "coupled (L2) decay, added to the gradient"),
		},
		New32: newAdadelta[float32],
		New64: newAdadelta[float64],
	})
}

// adadelta is Adadelta, by the formula above. Tensors marked NoDecay have λ = 0.
type adadelta[T Float] struct {
	rho, eps, wd float64
	spec         Spec
}

func newAdadelta[T Float](v Values) (Rule[T], error) {
	return &adadelta[T]{v.Float("rho"), v.Float("eps"), v.Float("weight_decay"), elementWise("adadelta", Slot{Name: "v"}, Slot{Name: "u"})}, nil
}

// Spec returns the description of the update rule.
func (r *adadelta[T]) Spec() *Spec { return &r.spec }

// Prepare does nothing, since the rule needs only the learning rate.
func (r *adadelta[T]) Prepare(int, *Step) {}

// Apply updates both running means and writes the parameters after an Adadelta step to s.Out.
func (r *adadelta[T]) Apply(_ int, k *Step, s *Span[T]) {
	n := len(s.W)
	checkLen(n, len(s.Out), len(s.G[Grad]), len(s.Slots[0]), len(s.Slots[1]))
	rho, rest, eps, wd := T(r.rho), T(1-r.rho), T(r.eps), T(r.wd)
	if s.Tensor.Info.NoDecay {
		wd = 0
	}
	var buf [3][tile]T
	for lo := 0; lo < n; lo += tile {
		hi := min(lo+tile, n)
		w, v, u := s.W[lo:hi], s.Slots[0][lo:hi], s.Slots[1][lo:hi]
		g, d, root := buf[0][:hi-lo], buf[1][:hi-lo], buf[2][:hi-lo]
		vec.AddScaled(g, s.G[Grad][lo:hi], wd, w)
		vec.AxpbySquare(v, rho, v, rest, g)
		vec.AddConst(root, v, eps)
		vec.Sqrt(root, root)
		vec.AddConst(d, u, eps)
		vec.Sqrt(d, d)
		vec.Div(d, d, root)
		vec.Mul(d, d, g)
		vec.AxpbySquare(u, rho, u, rest, d)
		vec.SubScaled(s.Out[lo:hi], w, T(k.LR), d)
	}
}

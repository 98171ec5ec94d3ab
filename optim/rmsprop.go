package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "rmsprop",
		Doc:   "steps divided by the root of a running mean of squared gradients",
		Paper: "Tieleman and Hinton, 2012; Graves, arXiv:1308.0850; pytorch/pytorch torch/optim/rmsprop.py",
		Formula: `With decay λ and momentum μ it does, for every element,

    g ← g + λ·w
    v ← α·v + (1−α)·g²
    m ← α·m + (1−α)·g          if centered, else m = 0
    u ← μ·u + g / (√(v − m²) + ε)
    w ← w − lr·u`,
		Differs: []string{
			"ε stands outside the root and v starts at 0, as in PyTorch. TensorFlow adds ε inside the root.",
			"Where rounding makes v − m² negative it counts as 0. PyTorch returns NaN there.",
		},
		Hypers: []Hyper{
			rate(0.01),
			number("alpha", 0.99, 0, Below1, "decay rate of the mean of squared gradients"),
			number("eps", 1e-8, 0, inf, "added to the root of that mean"),
			number("weight_decay", 0, 0, inf, "coupled (L2) decay, added to the gradient"),
			number("momentum", 0, 0, Below1, "decay rate of the momentum buffer; 0 keeps no buffer"),
			flag("centered", false, "divide by the standard deviation of the gradients, which takes one more slot"),
		},
		New32: newRMSprop[float32],
		New64: newRMSprop[float64],
	})
}

// rmsprop is RMSprop, by the formula above. Its slots are v, then m if it is centered, then u if it has momentum.
// Tensors marked NoDecay have λ = 0.
//
// Out may be W; other overlaps are not allowed. Apply does not allocate.
type rmsprop[T Float] struct {
	spec                     Spec
	alpha, eps, wd, momentum float64
	centered                 bool
}

func newRMSprop[T Float](v Values) (Rule[T], error) {
	r := &rmsprop[T]{alpha: v.Float("alpha"), eps: v.Float("eps"), wd: v.Float("weight_decay"), momentum: v.Float("momentum"), centered: v.Bool("centered")}
	r.spec = withOverrides(elementWise("rmsprop", Slot{Name: "v"}), r.momentum > 0)
	if r.centered {
		r.spec.Slots = append(r.spec.Slots, Slot{Name: "m"})
	}
	if r.momentum > 0 {
		r.spec.Slots = append(r.spec.Slots, Slot{Name: "u"})
	}
	return r, nil
}

// Spec returns the description of the update rule.
func (r *rmsprop[T]) Spec() *Spec { return &r.spec }

// Prepare stores the learning rate in k.Coef.
func (r *rmsprop[T]) Prepare(_ int, k *Step) { k.Coef = append(k.Coef[:0], k.LR) }

// Apply updates the average squared gradient and writes the parameters after an RMSprop step to s.Out, with centering
// and momentum if so configured.
func (r *rmsprop[T]) Apply(_ int, k *Step, s *Span[T]) {
	n, last := len(s.W), len(r.spec.Slots)-1
	checkLen(n, len(s.Out), len(s.G[Grad]))
	for _, slot := range s.Slots[:last+1] {
		checkLen(n, len(slot))
	}
	lr, keep, fresh, wd := T(k.Coef[0]), T(r.alpha), T(1-r.alpha), T(k.hyper(OverrideWeightDecay, r.wd))
	momentum := k.hyper(OverrideMomentum, r.momentum)
	if s.Tensor.Info.NoDecay {
		wd = 0
	}
	var buf [2][tile]T
	for lo := 0; lo < n; lo += tile {
		hi := min(lo+tile, n)
		w, v, g, root := s.W[lo:hi], s.Slots[0][lo:hi], buf[0][:hi-lo], buf[1][:hi-lo]
		vec.AddScaled(g, s.G[Grad][lo:hi], wd, w)
		vec.AxpbySquare(v, keep, v, fresh, g)
		if r.centered {
			m := s.Slots[1][lo:hi]
			vec.Axpby(m, keep, m, fresh, g)
			vec.AxpbySquare(root, 1, v, -1, m)
			vec.MaxConst(root, root, 0)
			v = root
		}
		vec.RootScaled(root, v, 1, T(r.eps))
		if momentum == 0 {
			vec.SubQuotient(s.Out[lo:hi], w, lr, g, root)
			continue
		}
		u := s.Slots[last][lo:hi]
		vec.Div(g, g, root)
		vec.AddScaled(u, g, T(momentum), u)
		vec.SubScaled(s.Out[lo:hi], w, lr, u)
	}
}

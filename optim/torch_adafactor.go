package optim

import (
	"math"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "torch_adafactor",
		Doc:   "Adafactor as torch.optim.Adafactor computes it",
		Paper: "Shazeer and Stern, ICML 2018, arXiv:1804.04235; pytorch/pytorch torch/optim/_adafactor.py",
		Formula: `With B = 1 − t^beta2_decay and decay λ it does, for every tensor,

    r ← B·r + (1−B)·(mean of g² over a row),  c ← B·c + (1−B)·(mean over a column)
    u = g / √max(r·c / max(mean(r), ε₁), ε₁²)
    ρ = min(lr, 1/√t) · max(ε₂, rms(w))
    w ← w·(1 − lr·λ) − ρ·u / max(1, rms(u)/d)

Rows, columns and rms are those of adafactor. Tensors of fewer than two dimensions have v ← B·v + (1−B)·g² and u = g/√max(v, ε₁²).`,
		Differs: []string{
			"lr bounds the relative step 1/√t, so that a schedule acts on it. The paper's bound is 0.01.",
			"ε₁ bounds the second moments from below. The paper, and adafactor, add it to g².",
			"Weights shrink by lr·weight_decay; the paper has no decay.",
		},
		Hypers: []Hyper{
			rate(0.01),
			number("beta2_decay", -0.8, -inf, 0, "second moments of step t decay by 1 − t^beta2_decay"),
			{Name: "eps", Default: Pair{0x1p-23, 1e-3}, Max: inf, Doc: "least root of a second moment; least size of a tensor that steps are relative to"},
			number("d", 1, 1, inf, "the root mean square of a tensor's step, over the rate, is at most this"),
			number("weight_decay", 0, 0, inf, "decoupled decay: w shrinks by lr·weight_decay"),
		},
		New32: newTorchAdafactor[float32],
		New64: newTorchAdafactor[float64],
	})
}

// torchAdafactor is PyTorch's Adafactor, by the formula above. It has the slots, the passes and the sums of [adafactor].
// Tensors marked NoDecay have λ = 0.
//
// Out may be W; other overlaps are not allowed. Apply does not allocate; PrepareTensor does so in the first step.
type torchAdafactor[T Float] struct {
	*adafactor[T]
}

func newTorchAdafactor[T Float](v Values) (Rule[T], error) {
	r := &adafactor[T]{clip: v.Float("d"), decayRate: v.Float("beta2_decay"), wd: v.Float("weight_decay"), scaled: true}
	r.eps1, r.eps2 = v.Pair("eps")
	r.declare("torch_adafactor")
	return torchAdafactor[T]{r}, nil
}

// Prepare stores in k.Coef the weight of the new squared gradients, the learning rate capped at 1/sqrt(k.T), and the
// weight decay factor.
func (r torchAdafactor[T]) Prepare(_ int, k *Step) {
	t := float64(k.count())
	k.Coef = append(k.Coef[:0], Pow(t, r.decayRate), min(k.LR, 1/math.Sqrt(t)), 1-float64(k.LR*r.wd))
}

// PrepareTensor computes the roots of a matrix's factored second moments after pass 0. Before the last pass it also
// stores the tensor's clipped step size and weight decay factor in ts.Coef.
func (r torchAdafactor[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	if pass > 0 && hasRows(ts.Info) {
		r.roots(k.Coef[0], ts)
	}
	if pass < 2 {
		return
	}
	n := float64(ts.Info.Len)
	rate := float64(k.Coef[1] * max(r.eps2, math.Sqrt(ts.Reduced[0][adaWW][0]/n)))
	shrink := k.Coef[2]
	if ts.Info.NoDecay {
		shrink = 1
	}
	ts.Coef = append(ts.Coef[:0], rate/max(1, math.Sqrt(ts.Reduced[1][0][0]/n)/r.clip), shrink)
}

// roots computes the new moments of rows and columns, with fresh = 1−B, and the factors whose product is the root of
// an element's second moment.
func (r torchAdafactor[T]) roots(fresh float64, ts *TensorState) {
	rows, cols := lastDims(ts.Info)
	work, ok := ts.Work.(*adafactorWork[T])
	if !ok {
		work = &adafactorWork[T]{make([]T, len(ts.Slots[r.r])), make([]T, len(ts.Slots[r.v]))}
		ts.Work = work
	}
	moments := func(slot int, sums []float64, n int) []float64 {
		for i, old := range ts.Slots[slot] {
			ts.Next[slot][i] = float64((1-fresh)*old) + float64(fresh*(sums[i]/float64(n)))
		}
		return ts.Next[slot]
	}
	ofRows := moments(r.r, ts.Reduced[0][adaRows], cols)
	for lo := 0; lo < len(ofRows); lo += rows { // a matrix of the stack
		sum := 0.0
		for _, x := range ofRows[lo : lo+rows] {
			sum += x
		}
		for i := lo; i < lo+rows; i++ {
			work.rows[i] = T(math.Sqrt(ofRows[i] / max(sum/float64(rows), r.eps1)))
		}
	}
	for j, x := range moments(r.v, ts.Reduced[0][adaColumns], rows) {
		work.cols[j] = T(math.Sqrt(x))
	}
}

// Apply runs one pass of PyTorch's Adafactor on the span. Pass 0 sums squares, pass 1 sums the squared update for
// clipping, and pass 2 writes the new parameters to s.Out.
func (r torchAdafactor[T]) Apply(pass int, k *Step, s *Span[T]) {
	n, matrix := len(s.W), hasRows(s.Tensor.Info)
	checkLen(n, len(s.G[Grad]))
	if !matrix {
		checkLen(n, len(s.Slots[r.v]))
	}
	switch pass {
	case 0:
		r.addSquares(s)
		return
	case 2:
		checkLen(n, len(s.Out))
	}
	var buf [tile]T
	for lo := 0; lo < n; lo += tile {
		hi := min(lo+tile, n)
		g, u := s.G[Grad][lo:hi], buf[:hi-lo]
		if matrix {
			for i := range u {
				u[i] = 1
			}
			r.scale(u, u, s.At+lo, s.Tensor)
		} else {
			v := s.Slots[r.v][lo:hi]
			vec.AxpbySquare(u, T(1-k.Coef[0]), v, T(k.Coef[0]), g)
			if pass == 2 {
				copy(v, u)
			}
			vec.Sqrt(u, u)
		}
		vec.MaxConst(u, u, T(r.eps1))
		vec.Div(u, g, u)
		if pass == 1 {
			s.Sums[0][0] += vec.Dot(u, u)
			continue
		}
		vec.Axpby(s.Out[lo:hi], T(s.Tensor.Coef[adaShrink]), s.W[lo:hi], -T(s.Tensor.Coef[adaStep]), u)
	}
}

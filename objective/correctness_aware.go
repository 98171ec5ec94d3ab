package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "correctness_aware",
		Doc:   "calibrates a trained model: learns a temperature for each example, so that probabilities say how often answers are right",
		Paper: "Liu et al., arXiv:2404.13016; liuyvchi/Correctness-aware-calibration src/cal_metrics/temperature_scaling_CA.py",
		Formula: `With p the softmax of z/T at the greatest of the scores z and c = 1 where the answer is right, else 0,

    Σ w·(p − c)²/Σ w, T = clip(w₂·(W₁·a + b₁)₊ + b₂, 0.1, 10)

where a are the probabilities of the four likeliest classes and w gives right and wrong answers the same weight.`,
		Notes: []string{
			"The model gets no gradient: begin with its file (model.init), on examples that it was not trained on, with optimizer.hyper.weight_decay 0.",
			"Evaluation and tributary predict take the calibrated probabilities; which class is the likeliest stays.",
			"With copies: true, a comes from three transformed copies of an example, as in the paper. Without, the example's own scores stand for them.",
			"Images are shifted, blurred and given noise, where the authors rotate them and change their colours. Rows of a table get noise of three strengths.",
			"With w it helps on data that differ from those of the training and hurts on others, where balanced: false is better.",
		},
		Unweighted: true,
		Hypers: []optim.Hyper{
			{Name: "balanced", Default: true, Doc: "w as in the authors' code; false: 1, as in the paper"},
			{Name: "copies", Default: false, Doc: "a built-in model also scores three transformed copies of each example, in training and in prediction"},
		},
		Transforms: &Transforms{Apply: perturb, Count: func(v optim.Values) int {
			if v.Bool("copies") {
				return 3
			}
			return 0
		}},
		Own: func(optim.Values, int) []layout.Tensor {
			b2 := layout.Tensor{Name: "b2", Shape: []int{1, 1}, Len: 1, Init: layout.Init{Kind: layout.Constant, Scale: 1}}
			return []layout.Tensor{own("w1", 0.28, 5, 12), own("b1", 0.28, 5, 1), own("w2", 0.44, 1, 5), b2}
		},
		Answer: func(b *Batch) tape.Value { return b.tempered() },
		Loss: func(b *Batch) tape.Value {
			z := b.Get("logits")
			best, n := first(z), z.Rows()
			right := b.tape.Full(n, 1, 0)
			for i, y := range b.Labels {
				if best[i] == y {
					right.Data()[i] = 1
				}
			}
			w := b.tape.Full(n, 1, 1)
			if share := right.Mean(); b.Hyper.Bool("balanced") && share.Float() > 0 && share.Float() < 1 {
				w = right.Sub(share).Abs()
			}
			far := b.tempered().Softmax().GatherCols(best).Sub(right)
			return far.Mul(far).Mul(w).Sum().Div(w.Sum().Max(b.tape.Number(1e-300)))
		},
	})
}

// tempered are the scores over the temperatures of their examples.
func (b *Batch) tempered() tape.Value {
	z := b.Get("logits").Detach()
	n, k := z.Rows(), z.Cols()
	a := b.tape.Full(n, 12, 0)
	for c := range 3 {
		p := z.Softmax()
		if b.Has(Transformed) {
			p = b.Get(Transformed).Detach().Softmax()
			p = p.T().Columns(c*n, (c+1)*n).T()
		}
		for i := range n {
			for j, class := range likeliest(z.Data()[i*k : (i+1)*k]) {
				if class >= 0 {
					a.Data()[12*i+4*c+j] = p.Data()[i*k+class]
				}
			}
		}
	}
	h := a.Dot(b.Get("w1").T()).Add(b.Get("b1").T()).Above(0)
	return z.Div(h.Dot(b.Get("w2").T()).Add(b.Get("b2")).Clip(0.1, 10))
}

// likeliest are the four classes with the greatest scores, the first among equals first; −1
// where there are fewer.
func likeliest(z []float64) (top [4]int) {
	top = [4]int{-1, -1, -1, -1}
	for class, x := range z {
		for j := range top {
			if top[j] < 0 || x > z[top[j]] {
				copy(top[j+1:], top[j:])
				top[j] = class
				break
			}
		}
	}
	return top
}

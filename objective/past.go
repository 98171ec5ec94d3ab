package objective

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Ended describes a task whose training has finished, for [Def.Remember] to compute the continual-learning state from.
// Its loss is the sum of −ln p_y over the task's examples.
type Ended struct {
	Params []float32
	First  bool // this is the first task
	Loss   func(params []float32) float64
	// HVP overwrites out with the product of v and the Hessian of the loss at Params.
	HVP func(v, out []float32)
	// Each calls f for every example and class. p is the predicted probability of the class divided by the number of
	// examples, and g is the gradient of the class's negative log-probability.
	Each func(f func(p float64, g []float32))
}

// keeping are the hyper-parameters of objectives that keep to a past.
func keeping(more ...optim.Hyper) []optim.Hyper {
	return append([]optim.Hyper{number("lambda", 1, 0, inf, "weight of the past"),
		number("share", 0, 0, 1, "part of the past that a batch stands for; 0: its part of the examples"),
		number("precision", 0.1, 0, inf, "of the parameters in the first task: weight of |θ|²/2")}, more...)
}

// weight returns the weight of the loss term for past tasks: lambda times the share.
func (b *Batch) weight() float64 {
	share := b.Float("share")
	if share == 0 {
		share = b.moment.Share
	}
	if share == 0 {
		share = 1
	}
	return b.Float("lambda") * share
}

// beside is the sum over the batch of −ln p_y, and what the past says.
func (b *Batch) beside(past tape.Value) tape.Value {
	return b.crossEntropy().Scale(float64(len(b.Labels))).Add(past.Scale(b.weight()))
}

// firstTask is the loss before there is a past.
func (b *Batch) firstTask() tape.Value {
	x := b.Get("parameters")
	return b.beside(x.Mul(x).Sum().Scale(b.Float("precision") / 2))
}

func init() {
	Register(Def{
		Name:  "aqc",
		Doc:   "learns a task and keeps to the parameters that tasks before it need, by the curvature of their losses",
		Paper: "Zhu, arXiv:2405.16498; blackblitz/bcl bcl/train/training/loss.py",
		Formula: `With the parameters θ, those that the past ended with, m, and its curvature H there,

    Σ −ln p_y + lambda·share/2·(θ − m)ᵀ·H·(θ − m)

It is a sum over the batch. Before the first task m is 0 and H is precision·1. After a task m is θ, and the Hessian of its Σ −ln p_y is added to H, or, for diagonal, the mean of the squares that elements of the gradient have (EWC).`,
		Notes: []string{
			"The model file of a job has what the next one needs: objective.past names it.",
			"share 1 for every batch, as in the paper's versions, weighs the past by the number of batches.",
			"full takes P² numbers for P parameters: it is for softmax regression.",
		},
		Hypers: keeping(optim.Hyper{Name: "curvature", Default: "full", Choices: []string{"full", "diagonal"}, Doc: "what is kept of H"}),
		Past: func(v optim.Values, n int) []layout.Tensor {
			rows := n
			if v.String("curvature") == "diagonal" {
				rows = 1
			}
			return []layout.Tensor{{Name: "curvature", Shape: []int{rows, n}, Len: rows * n}}
		},
		Remember: func(v optim.Values, t *Ended, now [][]float64) {
			h, n, next := now[0], len(t.Params), 1 // of the diagonal
			if len(h) > n {
				next = n + 1
			}
			for i := 0; t.First && i < len(h); i += next {
				h[i] = v.Float("precision")
			}
			if next == 1 {
				t.Each(func(p float64, g []float32) {
					for i, x := range g {
						h[i] += float64(p * float64(float64(x)*float64(x)))
					}
				})
				return
			}
			one, row := make([]float32, n), make([]float32, n)
			for i := range n {
				one[i] = 1
				t.HVP(one, row)
				one[i] = 0
				for j, x := range row {
					h[i*n+j] += float64(x)
				}
			}
		},
		Loss: func(b *Batch) tape.Value {
			if !b.Has("curvature") {
				return b.firstTask()
			}
			far, h := b.Get("parameters").Sub(b.Get("past").Detach()), b.Get("curvature").Detach()
			pull := far.Mul(h)
			if h.Rows() > 1 {
				pull = far.Dot(h)
			}
			return b.beside(pull.Mul(far).Sum().Scale(0.5))
		},
	})
	Register(Def{
		Name:  "neural_consolidation",
		Doc:   "aqc with a network that was fitted to the losses of the past in place of their curvature",
		Paper: "Zhu, arXiv:2405.16498; blackblitz/bcl bcl/train/training/loss.py",
		Formula: `With the parameters θ and the network c of two swish layers,

    Σ −ln p_y + lambda·share·c(θ)
    fit   Σ Huber(c(θ) − loss) + fit_precision/2·|weights of c|², over given θ and their losses`,
		Notes: []string{
			"The model file of a job has the network for the next one: objective.past names it. It is fitted to θ drawn from a ball of radius 20 around those that the task ended with.",
			"For workers in Go, fit takes the columns parameters, a row for each θ, losses, and w1, b1, w2, b2, w3 and b3 of c.",
		},
		Hypers:   keeping(optim.Hyper{Name: "fit", Default: false, Doc: "the loss of c itself, in workers in Go"}, number("fit_precision", 1, 0, inf, "weight decay of c")),
		Past:     func(_ optim.Values, n int) []layout.Tensor { return consolidator(n) },
		Remember: consolidate,
		Loss: func(b *Batch) tape.Value {
			if !b.Has("w1") {
				return b.firstTask()
			}
			c, size := b.consolidated(b.Get("parameters"))
			if !b.Hyper.Bool("fit") {
				return b.beside(c.Sum())
			}
			far := c.Sub(b.Get("losses")).Abs()
			near := far.Min(b.tape.Number(1))
			return near.Mul(far.Sub(near.Scale(0.5))).Sum().Add(size.Scale(b.Float("fit_precision") / 2))
		},
	})
}

// consolidator are the weights and biases of c for n parameters.
func consolidator(n int) (ts []layout.Tensor) {
	const units = 16
	for i, shape := range [][]int{{units, n}, {units, 1}, {units, units}, {units, 1}, {1, units}, {1, 1}} {
		ts = append(ts, layout.Tensor{Name: []string{"w1", "b1", "w2", "b2", "w3", "b3"}[i], Shape: shape, Len: shape[0] * shape[1]})
	}
	return ts
}

// consolidated is c at each row of x, and the squares of its weights.
func (b *Batch) consolidated(x tape.Value) (c, size tape.Value) {
	size = b.tape.Number(0)
	for l, names := range [][2]string{{"w1", "b1"}, {"w2", "b2"}, {"w3", "b3"}} {
		w, bias := b.Get(names[0]), b.Get(names[1])
		size = size.Add(w.Mul(w).Sum()).Add(bias.Mul(bias).Sum())
		if x = x.Dot(w.T()).Add(bias.T()); l < 2 {
			x = x.Mul(x.Sigmoid())
		}
	}
	return x, size
}

// consolidate fits c to the losses of a task and, where there was one, the c of its past.
func consolidate(v optim.Values, t *Ended, now [][]float64) {
	const points, steps, batch, radius, rate = 1024, 1000, 32, 20, 0.01
	n, key, tensors := len(t.Params), rng.New(1, "consolidate"), consolidator(len(t.Params))
	l, err := New(Config{Rule: "neural_consolidation", Hyper: map[string]any{"fit": true, "fit_precision": v.Float("fit_precision")}})
	if err != nil {
		panic(err) // its own hyper-parameters
	}
	begin := func(x []float64) {
		l.Begin(nil)
		l.Column("parameters", len(x)/n, n, x)
		for i, t := range tensors {
			l.Column(t.Name, t.Shape[0], t.Shape[1], now[i])
		}
	}
	theta, losses, at := make([]float64, points*n), make([]float64, points), make([]float32, n)
	for p := range losses {
		x, k, sum := theta[p*n:(p+1)*n], key.With(uint64(p)), 0.0
		for i := range x {
			x[i] = k.Normal(uint64(i))
			sum += x[i] * x[i]
		}
		far := radius * math.Pow(key.Float64(uint64(p)), 1/float64(n)) / math.Sqrt(sum)
		for i := range x {
			x[i] = float64(t.Params[i]) + far*x[i]
			at[i] = float32(x[i])
		}
		if losses[p] = t.Loss(at); !t.First {
			begin(x)
			c, _ := l.batch.consolidated(l.batch.Get("parameters"))
			losses[p] += v.Float("lambda") * c.Float()
		}
	}
	var names []string
	first, second := make([][]float64, len(now)), make([][]float64, len(now)) // moments of Adam
	for i, t := range tensors {
		names, first[i], second[i] = append(names, t.Name), make([]float64, t.Len), make([]float64, t.Len)
		for j := range now[i] {
			now[i][j] = (2*key.WithString(t.Name).Float64(uint64(j)) - 1) / math.Sqrt(float64(t.Shape[1]))
		}
	}
	for step := range steps {
		lo := step * batch % points
		begin(theta[lo*n : (lo+batch)*n])
		l.Column("losses", batch, 1, losses[lo:lo+batch])
		_, grads := l.Take(names...)
		for i, w := range now {
			m, s := first[i], second[i]
			for j, g := range grads[i].Data() {
				m[j] += 0.1 * (g - m[j])
				s[j] += 0.001 * (g*g - s[j])
				w[j] -= rate * m[j] / (1 - math.Pow(0.9, float64(step+1))) / (math.Sqrt(s[j]/(1-math.Pow(0.999, float64(step+1)))) + 1e-8)
			}
		}
	}
}

package optim

import (
	"math"

	"tributary/layout"
)

func init() {
	Register(Def{
		Name:  "learned",
		Doc:   "a small network that looks at gradient, moments and time of each parameter and says its step",
		Paper: "Metz et al., 2022, arXiv:2203.11860; google/learned_optimization adafac_mlp_lopt.py and mlp_lopt.py",
		Formula: `A network with ReLU between its layers turns features x of each parameter into two numbers o, and

    w ← w − lr·step·o₀·exp(exponent·o₁)

Features adafactor are the gradient g, w, means m of g, the mean v of g², m/√v, 1/√v, and, for three decay rates, g and m over the factored root of Adafactor, its rows, its columns and their inverse roots; momenta are g, w and six means of g. Each is divided by its root mean square over the tensor. Eleven of time follow, tanh(t/τ − 1).

weights names the network's arrays: w0, b0, w1, b1, …, of inputs × outputs, and, if they were learned, the changes momentum_decays, rms_decays and adafactor_decays of the decay rates. Without weights the network takes the mean of the gradient over its root mean square.`,
		Differs: differsLearned,
		Hypers:  learnedHypers(),
		New32:   newLearned[float32],
		New64:   newLearned[float64],
	})
}

var differsLearned = []string{
	"No weights of the authors are part of the program: --set optimizer.hyper.weights=@FILE reads some, as JSON or YAML, where the job is submitted; the job keeps them.",
	"Where the two largest dimensions of a tensor of four or more are not among the first and the last two, as in wide convolutions, rows and columns are those of its first dimension by all others.",
	"A schedule multiplies the step.",
}

func learnedHypers() []Hyper {
	return []Hyper{
		rate(1),
		settings("weights", "arrays of the network by name"),
		word("features", "adafactor", []string{"adafactor", "momenta"}, "what the network sees"),
		number("step", 0.001, 0, inf, "factor of the step"),
		number("exponent", 0.001, 0, inf, "factor of the second output"),
	}
}

// learned is a learned update rule, by the formula above.
//
// With features adafactor pass 0 adds up squares of the gradient over rows and columns. The
// pass after it adds up the squares of all features, the last one takes the step. All
// arithmetic is in float64.
//
// Out may be W; other overlaps are not allowed. A NaN or Inf in g reaches all of its tensor.
// Apply does not allocate; PrepareTensor does so in the first step.
type learned[T Float] struct {
	spec           Spec
	net            *learnedNet
	factored       bool
	raw            int // features that are not of time
	step, exponent float64
	scale          func(*layout.Tensor) float64 // of the step in a tensor; nil: 1
}

// Slots of the features adafactor, by position: three means, that of squares, and for three
// decay rates the rows of squares (all of them in vectors) and the columns.
const (
	learnedRMS  = 3
	learnedRows = 4
	learnedCols = 7
)

func newLearned[T Float](v Values) (Rule[T], error) { return makeLearned[T]("learned", v) }

func makeLearned[T Float](name string, v Values) (*learned[T], error) {
	r := &learned[T]{factored: v.String("features") == "adafactor", step: v.Float("step"), exponent: v.Float("exponent")}
	decays := []float64{0.1, 0.5, 0.9, 0.99, 0.999, 0.9999}
	var slots []Slot
	for _, s := range []string{"m0", "m1", "m2", "m3", "m4", "m5"} {
		slots = append(slots, Slot{Name: s})
	}
	if r.factored {
		decays = []float64{0.9, 0.99, 0.999, 0.999, 0.9, 0.99, 0.999}
		slots = append(slots[:learnedRMS], Slot{Name: "v"})
		for _, s := range []string{"r0", "r1", "r2"} {
			slots = append(slots, factoredSlot(s, func(f *factoring) Class { return f.row }, Element))
		}
		for _, s := range []string{"c0", "c1", "c2"} {
			slots = append(slots, factoredSlot(s, func(f *factoring) Class { return f.col }, Model))
		}
	}
	r.raw = 2 + len(decays)
	if r.factored {
		r.raw = 28
	}
	var err error
	if r.net, err = newLearnedNet(name, v.Settings("weights"), r.raw+len(learnedTimes), decays, r.factored); err != nil {
		return nil, err
	}
	r.spec = elementWise(name, slots...)
	r.spec.Phases[0].Passes = []Pass{{Reduce: []Reduction{{Name: "features", Op: Sum, Over: Tensor, Width: r.raw}}}, {}}
	if r.factored {
		r.spec.Phases[0].Passes = append([]Pass{{Reduce: factoredSums}}, r.spec.Phases[0].Passes...)
	}
	return r, nil
}

// Spec returns the description of the update rule.
func (r *learned[T]) Spec() *Spec { return &r.spec }

// learnedTimes are the scales of the features of time.
var learnedTimes = [...]float64{1, 3, 10, 30, 100, 300, 1000, 3000, 10000, 30000, 100000}

// exp is eˣ with the same bits on every platform.
func exp(x float64) float64 { return Pow(math.E, x) }

// tanh is the hyperbolic tangent, as exp.
func tanh(x float64) float64 {
	e := exp(-2 * math.Abs(x))
	return math.Copysign((1-e)/(1+e), x)
}

// Prepare implements [Rule]. The features of time are the same for all parameters.
func (r *learned[T]) Prepare(_ int, k *Step) {
	k.Coef = k.Coef[:0]
	for _, tau := range learnedTimes {
		k.Coef = append(k.Coef, tanh(float64(k.T-1)/tau-1))
	}
	k.Coef = append(k.Coef, float64(k.LR*r.step))
}

// PrepareTensor implements [TensorPreparer]: the moments of rows and columns, and, for the
// step, the factors of the features.
func (r *learned[T]) PrepareTensor(pass int, _ *Step, ts *TensorState) {
	last := len(r.spec.Phases[0].Passes) - 1
	if pass == 0 && r.factored {
		return
	}
	if r.factored {
		r.moments(ts, pass == last)
	}
	if pass == last {
		ts.Coef = ts.Coef[:0]
		for _, sum := range ts.Reduced[last-1][0] {
			ts.Coef = append(ts.Coef, 1/math.Sqrt(1e-5+sum/float64(ts.Info.Len)))
		}
	}
}

// learnedWork holds a tensor's row and column statistics, for each decay rate, from which its elements' features are
// computed.
type learnedWork struct {
	factoring
	matrix       bool         // false for vectors, which have neither
	row, col     [3][]float64 // moments
	byRow, byCol [3][]float64 // factors of the gradient
	mean         []float64
}

func (r *learned[T]) moments(ts *TensorState, keep bool) {
	work, ok := ts.Work.(*learnedWork)
	if !ok {
		work = &learnedWork{}
		work.factoring, work.matrix = factoringOf(ts.Info)
		ts.Work = work
		if work.matrix {
			for i := range work.row {
				work.row[i], work.byRow[i] = make([]float64, work.rows()), make([]float64, work.rows())
				work.col[i], work.byCol[i] = make([]float64, work.cols()), make([]float64, work.cols())
			}
			work.mean = make([]float64, work.rows()/work.n1)
		}
	}
	f := &work.factoring
	if !work.matrix {
		return
	}
	for i := range work.row {
		d := r.net.decays[learnedRows+i]
		row, col := work.row[i], work.col[i]
		moment := func(new, old, sums []float64, n int) {
			for j, sum := range sums {
				new[j] = float64(d*old[j]) + float64((1-d)*(sum/float64(n)+1e-30))
			}
		}
		moment(row, ts.Slots[learnedRows+i], ts.Reduced[0][sumsOf(f.row)], f.n0)
		moment(col, ts.Slots[learnedCols+i], ts.Reduced[0][sumsOf(f.col)], f.n1)
		clear(work.mean)
		for j, x := range row {
			work.mean[f.group(j)] += x / float64(f.n1)
		}
		for j, x := range row {
			work.byRow[i][j] = safeRoot(x / (work.mean[f.group(j)] + 1e-9))
		}
		for j, x := range col {
			work.byCol[i][j] = safeRoot(x)
		}
		if keep {
			copy(ts.Next[learnedRows+i], row)
			copy(ts.Next[learnedCols+i], col)
		}
	}
}

// safeRoot is 1/√x, of 10⁻⁹ at least.
func safeRoot(x float64) float64 { return 1 / math.Sqrt(max(x, 1e-9)) }

// Apply runs one pass of the learned optimizer. Earlier passes collect statistics of the input features, and the last
// feeds each parameter's normalized features to the network and writes the new parameter to s.Out.
func (r *learned[T]) Apply(pass int, k *Step, s *Span[T]) {
	n := len(s.W)
	checkLen(n, len(s.G[Grad]))
	last := len(r.spec.Phases[0].Passes) - 1
	if r.factored && pass == 0 {
		addFactored(s)
		return
	}
	for _, x := range s.Slots {
		if x != nil {
			checkLen(n, len(x))
		}
	}
	if pass == last {
		checkLen(n, len(s.Out))
	}
	var x [64]float64
	var fresh [7]float64
	copy(x[r.raw:], k.Coef[:len(learnedTimes)])
	step := 0.0
	if pass == last {
		step = k.Coef[len(learnedTimes)]
		if r.scale != nil {
			step = float64(step * r.scale(s.Tensor.Info))
		}
	}
	for i, w := range s.W {
		r.look(i, s, &x, &fresh)
		if pass < last {
			for j, f := range x[:r.raw] {
				s.Sums[0][j] += float64(f * f)
			}
			continue
		}
		for j, factor := range s.Tensor.Coef {
			x[j] = float64(x[j] * factor)
		}
		o0, o1 := r.net.run(&x)
		s.Out[i] = T(float64(w) - float64(step*o0*exp(float64(r.exponent*o1))))
		for j, slot := range s.Slots {
			if slot != nil {
				slot[i] = T(fresh[j])
			}
		}
	}
}

// look fills x with the features of element i, and fresh with its slots after the step.
func (r *learned[T]) look(i int, s *Span[T], x *[64]float64, fresh *[7]float64) {
	g := float64(s.G[Grad][i])
	x[0], x[1] = g, float64(s.W[i])
	for j := range fresh {
		if j >= len(s.Slots) || s.Slots[j] == nil {
			continue
		}
		in := g
		if r.factored && j >= learnedRMS {
			in = float64(g * g)
			if j >= learnedRows {
				in += 1e-30
			}
		}
		d := r.net.decays[j]
		fresh[j] = float64(d*float64(s.Slots[j][i])) + float64((1-d)*in)
	}
	if !r.factored {
		copy(x[2:], fresh[:6])
		return
	}
	copy(x[2:], fresh[:learnedRMS+1])
	root := 1 / math.Sqrt(fresh[learnedRMS]+1e-6)
	x[9] = root
	work := s.Tensor.Work.(*learnedWork)
	row, col := 0, 0
	if work.matrix {
		row, col = work.index(s.At + i)
	}
	for j := range 3 {
		m := fresh[j]
		x[6+j] = float64(m * root)
		var v, h, by, byM float64
		if !work.matrix {
			v = fresh[learnedRows+j]
			h, by, byM = v, safeRoot(v+1e-9), 1/math.Sqrt(v+1e-6)
		} else {
			v, h = work.row[j][row], work.col[j][col]
			by = float64(work.byRow[j][row] * work.byCol[j][col])
			byM = by
		}
		x[10+j], x[13+j], x[16+j] = float64(g*by), v, h
		x[19+j], x[22+j] = 1/math.Sqrt(v+1e-8), 1/math.Sqrt(h+1e-8)
		x[25+j] = float64(m * byM)
	}
}

package main

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/curves"
	"tributary/dataset"
	"tributary/train"
	"tributary/worker"
)

// trained is a finished model with its data.
type trained struct {
	*worker.Task
	model  train.Model
	params []float32
	curve  curves.Line // of the claim's measure
}

const higher, lower = 1, -1

// measures are of the test part; sign says which way is better.
var measures = map[string]struct {
	sign float64
	of   func(*trained) float64
}{
	"accuracy":                                  {higher, (*trained).accuracy},
	"calibration error":                         {lower, (*trained).calibration},
	"test loss":                                 {lower, (*trained).loss},
	"loss after a step on the client":           {lower, (*trained).adapted},
	"loss of the worst class":                   {lower, (*trained).worstClass},
	"accuracy under attack":                     {higher, (*trained).attacked},
	"accuracy of nearest neighbours":            {higher, (*trained).neighbours},
	"NDCG of the first five":                    {higher, (*trained).ndcg},
	"welfare per auction":                       {higher, (*trained).welfare},
	"return per day in %":                       {higher, (*trained).profit},
	"decisions that differ for the counterpart": {lower, (*trained).flips},
	"gap between the groups' acceptance rates":  {lower, (*trained).disparity},
	"guided samples near their centre":          {higher, (*trained).guided},
	"chosen width":                              {lower, (*trained).width},
}

func (m *trained) scores(x []float32) []float32 {
	n := len(x) / m.Test.Dim
	z := make([]float32, n*m.Test.Classes)
	m.model.Scores(m.params, x, n, z)
	return z
}

// leads are the log-odds of the second of two classes.
func (m *trained) leads(x []float32) (f []float64) {
	for z := range slices.Chunk(m.scores(x), 2) {
		f = append(f, float64(z[1]-z[0]))
	}
	return f
}

func (m *trained) accuracy() float64 { return m.accuracyOn(m.Test.X) }

func (m *trained) accuracyOn(x []float32) float64 {
	_, right := m.model.Eval(m.params, x, m.Test.Y, m.Test.N)
	return float64(right) / float64(m.Test.N)
}

func (m *trained) loss() float64 {
	loss, _ := m.model.Eval(m.params, m.Test.X, m.Test.Y, m.Test.N)
	return loss
}

func (m *trained) calibration() float64 {
	x, err := m.Calibration(m.params)
	if err != nil {
		return math.NaN()
	}
	return x
}

// adapted is the clients' mean loss on their held-out examples, after a gradient step on the others.
func (m *trained) adapted() (mean float64) {
	const rate = 0.3 // federated.local.adapt of the claim
	gather := func(examples []int) ([]float32, []int32) {
		x, y := make([]float32, len(examples)*m.Train.Dim), make([]int32, len(examples))
		m.Train.Gather(examples, x, y)
		return x, y
	}
	w := make([]float32, len(m.params))
	for client, part := range m.Parts {
		x, y := gather(part)
		m.model.Grad(m.params, x, y, len(y), w)
		for i, g := range w {
			w[i] = m.params[i] - rate*g
		}
		x, y = gather(m.Held[client])
		loss, _ := m.model.Eval(w, x, y, len(y))
		mean += loss / float64(len(m.Parts))
	}
	return mean
}

func (m *trained) worstClass() float64 {
	d := m.Test
	sums, counts := make([]float64, d.Classes), make([]float64, d.Classes)
	for i, y := range d.Y {
		loss, _ := m.model.Eval(m.params, d.X[i*d.Dim:(i+1)*d.Dim], d.Y[i:i+1], 1)
		sums[y], counts[y] = sums[y]+loss, counts[y]+1
	}
	return slices.Max(floats.DivTo(sums, sums, counts))
}

// attacked is the accuracy after projected gradient ascent on the lead of the best wrong class.
func (m *trained) attacked() float64 {
	const eps, step, steps = 0.15, 0.02, 20
	d := m.Test
	x, g := slices.Clone(d.X), make([]float32, len(d.X))
	for range steps {
		by := m.scores(x)
		for i, y := range d.Y {
			z := by[i*d.Classes : (i+1)*d.Classes]
			z[y] = -math.MaxFloat32
			rival, _ := train.Likeliest(z)
			clear(z)
			z[y], z[rival] = -1, 1
		}
		m.model.ByInputs(m.params, x, by, d.N, g)
		for i, was := range d.X {
			x[i] = min(max(x[i]+float32(math.Copysign(step, float64(g[i]))), was-eps, 0), was+eps, 1)
		}
	}
	return m.accuracyOn(x)
}

// neighbours judges a representation: how often the example at the least angle has the same class.
func (m *trained) neighbours() float64 {
	d, bias := m.Test, m.model.Tensors()[2*len(m.Spec.Model.Hidden)+1] // of the last layer
	encoder, err := train.NewModel(train.ModelSpec{Kind: "mlp", Hidden: m.Spec.Model.Hidden}, train.Shape{Dim: d.Dim, Classes: bias.Len})
	if err != nil {
		return math.NaN()
	}
	out, wide := make([]float32, d.N*bias.Len), make([]float64, d.N*bias.Len)
	encoder.Scores(m.params[:bias.Offset+bias.Len], d.X, d.N, out)
	for i, x := range out {
		wide[i] = float64(x)
	}
	rows, near := slices.Collect(slices.Chunk(wide, bias.Len)), make([]float64, d.N)
	return share(d.N, func(i int) bool {
		for j, other := range rows {
			near[j] = floats.Dot(rows[i], other) / floats.Norm(other, 2)
		}
		near[i] = math.Inf(-1)
		return d.Y[floats.MaxIdx(near)] == d.Y[i]
	})
}

func share(n int, holds func(i int) bool) (x float64) {
	for i := range n {
		if holds(i) {
			x++
		}
	}
	return x / float64(n)
}

// meanBy is the mean of f over the runs of examples that have the same value in a column.
func (m *trained) meanBy(column string, f func(lo, hi int) float64) float64 {
	id, all := m.Test.Column(column).Data, []float64{}
	for lo, hi := 0, 1; hi <= len(id); hi++ {
		if hi == len(id) || id[hi] != id[lo] {
			all, lo = append(all, f(lo, hi)), hi
		}
	}
	return stat.Mean(all, nil)
}

func (m *trained) ndcg() float64 {
	f, relevance := m.leads(m.Test.X), m.Test.Column("relevance").Data
	return m.meanBy("list", func(lo, hi int) float64 {
		gain := func(by []float64) (sum float64) {
			order := make([]int, hi-lo)
			floats.Argsort(slices.Clone(by[lo:hi]), order)
			slices.Reverse(order)
			for place, i := range order[:5] {
				sum += (math.Exp2(relevance[lo+i]) - 1) / math.Log2(float64(place+2))
			}
			return sum
		}
		if gain(relevance) == 0 {
			return 1
		}
		return gain(f) / gain(relevance)
	})
}

// welfare is the bid of the ad with the greatest expected one, if that is clicked.
func (m *trained) welfare() float64 {
	f, bid := m.leads(m.Test.X), m.Test.Column("bid").Data
	for i := range f {
		f[i] = bid[i] / (1 + math.Exp(-f[i]))
	}
	return m.meanBy("auction", func(lo, hi int) float64 {
		winner := lo + floats.MaxIdx(f[lo:hi])
		return bid[winner] * float64(m.Test.Y[winner])
	})
}

func (m *trained) profit() (sum float64) {
	for i, f := range m.leads(m.Test.X) {
		sum += math.Copysign(100, f) * m.Test.Column("returns").Data[i]
	}
	return sum / float64(m.Test.N)
}

func (m *trained) flips() float64 {
	own, other := m.leads(m.Test.X), m.leads(m.Test.Column(dataset.Counterpart).Copies)
	return share(len(own), func(i int) bool { return own[i]*other[i] < 0 })
}

func (m *trained) disparity() float64 {
	f, group := m.leads(m.Test.X), m.Test.Column("group").Data
	accepted := func(g float64) float64 {
		return share(len(f), func(i int) bool { return group[i] == g && f[i] > 0 }) / share(len(f), func(i int) bool { return group[i] == g })
	}
	return math.Abs(accepted(0) - accepted(1))
}

// guided samples points of the data set circle by DDIM with classifier-free guidance, and
// counts those within three deviations of their kind's centre.
func (m *trained) guided() float64 {
	const guidance, steps, kinds = 3, 20, 8
	k := dataset.NewRandom(m.Spec.Seed, "samples")
	return share(400, func(i int) bool {
		p := []float64{k.Normal(uint64(2 * i)), k.Normal(uint64(2*i + 1))}
		for s := steps - 1.0; s > 0; s-- {
			t, next, x := s/steps, (s-1)/steps, make([]float32, m.Test.Dim)
			x[0], x[1], x[2] = float32(p[0]), float32(p[1]), float32(t)
			without := m.scores(x)
			x[3+i%kinds] = 1
			for j, with := range m.scores(x) {
				noise := float64((1+guidance)*with - guidance*without[j])
				p[j] = math.Sqrt((1-next*next)/(1-t*t))*(p[j]-t*noise) + next*noise
			}
		}
		sin, cos := math.Sincos(2 * math.Pi * float64(i) / kinds)
		return math.Hypot(p[0]-cos, p[1]-sin) < 0.3
	})
}

// width is what latency_nas chose of its default widths; alpha is its last tensor.
func (m *trained) width() float64 {
	tensors := m.model.Tensors()
	choice, _ := train.Likeliest(m.params[tensors[len(tensors)-1].Offset:])
	return math.Ldexp(8, choice)
}

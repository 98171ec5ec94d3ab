package main

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/builtin/curves"
	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/objective"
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
	"accuracy under attack":                     {higher, metricOf("score", map[string]any{"eps": 0.15}, 1)},
	"accuracy of nearest neighbours":            {higher, (*trained).neighbours},
	"NDCG of the first five":                    {higher, metricOf("neural_ndcg", map[string]any{"k": 5}, 1)},
	"welfare per auction":                       {higher, metricOf("ctr_welfare", nil, 1)},
	"return per day in %":                       {higher, metricOf("gmadl", nil, 100)},
	"decisions that differ for the counterpart": {lower, metricOf("antidote", nil, 1)},
	"gap between the groups' acceptance rates":  {lower, metricOf("road", nil, 1)},
	"guided samples near their centre":          {higher, (*trained).guided},
	"chosen width":                              {lower, (*trained).width},
}

func (m *trained) scores(x []float32) []float32 {
	n := len(x) / m.Test.Dim
	z := make([]float32, n*m.Test.Classes)
	m.model.Scores(m.params, x, n, z)
	return z
}

// metricOf returns the metric that a job with this objective reports, multiplied by a factor. It measures the baselines too.
func metricOf(rule string, hyper map[string]any, factor float64) func(*trained) float64 {
	return func(m *trained) float64 {
		all, err := m.MetricsOf(objective.Config{Rule: rule, Hyper: hyper}, m.params)
		if err != nil {
			return math.NaN()
		}
		return factor * all[0].Value
	}
}

func (m *trained) accuracy() float64 {
	_, right := m.model.Eval(m.params, m.Test.X, m.Test.Y, m.Test.N)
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

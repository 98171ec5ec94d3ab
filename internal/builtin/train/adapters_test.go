package train

import (
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/layout"
)

// adaptedTwin is a float64 reference for the loss of a model with adapters. It evaluates the whole model at W + B·A.
type adaptedTwin struct {
	twin
	whole  Model
	frozen []float32
	rank   int
}

func (t adaptedTwin) merge(p []float64) []float64 {
	w := widen(t.frozen)
	for _, x := range t.whole.Tensors() {
		if len(x.Shape) < 2 {
			continue
		}
		in, out := x.RowLen(), x.Shape[0]
		a, b := p[:t.rank*in], p[t.rank*in:][:out*t.rank]
		p = p[(in+out)*t.rank:]
		for i := range out {
			for j := range in {
				for k := range t.rank {
					w[x.Offset+i*in+j] += b[i*t.rank+k] * a[k*in+j]
				}
			}
		}
	}
	return w
}

// adaptedModel returns a model whose adapters are all nonzero.
func adaptedModel(t testing.TB, c sized, rank int) (Model, adaptedTwin, []float32) {
	whole := newModel(t, c.spec, c.s)
	tw := adaptedTwin{twin{c.spec, c.s}, whole, start(whole, 3), rank}
	c.spec.Adapters = &Adapters{Rank: rank, Frozen: tw.frozen}
	m := newModel(t, c.spec, c.s)
	params := start(m, 4)
	for i, d := range direction(len(params), 5) {
		params[i] += 0.2 * d
	}
	return m, tw, params
}

// The derivatives with respect to the adapters are those of the loss at W + B·A. The gradient is compared with first
// differences of the reference, and the Hessian-vector product with second differences. Cases with a kink between the
// points are skipped.
func TestAdapters(t *testing.T) {
	for _, c := range []sized{
		{ModelSpec{Kind: "mlp", Hidden: []int{9, 7}}, Shape{Dim: 12, Classes: 4}, 5},
		{ModelSpec{Kind: "cnn", Channels: []int{3}, Hidden: []int{5}}, Shape{Dim: 35, Classes: 3, Height: 5, Width: 7}, 2},
	} {
		m, tw, params := adaptedModel(t, c, 2)
		x, y := noise(c.s, c.n, 1)
		grad := make([]float32, len(params))
		loss, _ := m.Grad(params, x, y, c.n, grad)
		p := widen(params)
		if want, _ := tw.loss(tw.merge(p), x, y); math.Abs(loss-want) > 1e-5 {
			t.Errorf("%s: loss %v, want %v", m.Name(), loss, want)
		}
		v := direction(len(params), 6)
		hv := hvp(m, params, v, x, y)
		tried := 0
		for k := range uint64(100) {
			u := direction(len(params), 100+k)
			const h = 2e-5
			at := func(s, r float64) (float64, bool) {
				w := tw.merge(along(p, s*h, v, r*h, u))
				l, _ := tw.loss(w, x, y)
				return l, tw.pieces(w, x) == tw.pieces(tw.merge(p), x)
			}
			var l [6]float64
			smooth := true
			for i, q := range [][2]float64{{0, 1}, {0, -1}, {1, 1}, {1, -1}, {-1, 1}, {-1, -1}} {
				var same bool
				l[i], same = at(q[0], q[1])
				smooth = smooth && same
			}
			if !smooth {
				continue
			}
			tried++
			if got, want := dot(u, grad), (l[0]-l[1])/(2*h); math.Abs(got-want) > 1e-4*norm(u)*norm(grad) {
				t.Errorf("%s: slope %v, want %v", m.Name(), got, want)
			}
			if got, want := dot(u, hv), (l[2]-l[3]-l[4]+l[5])/(4*h*h); math.Abs(got-want) > 1e-4*norm(u)*norm(hv) {
				t.Errorf("%s: second derivative %v, want %v", m.Name(), got, want)
			}
		}
		if tried < 50 {
			t.Errorf("%s: only %d draws without a kink", m.Name(), tried)
		}
	}
}

// Training begins with the frozen model, and merged parameters give the same outputs as the adapters.
func TestAdaptersMerge(t *testing.T) {
	c := sized{ModelSpec{Kind: "mlp", Hidden: []int{70}}, Shape{Dim: 40, Classes: 4}, 9}
	m, tw, params := adaptedModel(t, c, 3)
	x, _ := noise(c.s, c.n, 1)
	scores := func(m Model, p []float32) []float32 {
		out := make([]float32, c.n*c.s.Classes)
		m.Scores(p, x, c.n, out)
		return out
	}
	whole := m.(Merger)
	if !slices.Equal(scores(m, start(m, 8)), scores(tw.whole, tw.frozen)) {
		t.Error("a new model with adapters is not the frozen one")
	}
	if !slices.Equal(scores(m, params), scores(whole.Whole(), whole.Merge(params))) {
		t.Error("the merged model has other scores")
	}
	var names []string
	for _, x := range m.Tensors() {
		names = append(names, x.Name)
	}
	if got := strings.Join(names, " "); got != "fc1.weight.lora_a fc1.weight.lora_b fc2.weight.lora_a fc2.weight.lora_b" {
		t.Error(got)
	}
	if _, err := layout.New(m.Tensors(), 0); err != nil {
		t.Error(err)
	}
}

// A custom loss keeps its tensors, which are trained in full.
func TestAdaptersWithTensorsOfTheLoss(t *testing.T) {
	c := sized{ModelSpec{Kind: "mlp", Hidden: []int{6}}, Shape{Dim: 20, Classes: 3}, 4}
	plain := newModel(t, c.spec, c.s)
	c.spec.Loss = scaled{}
	whole := newModel(t, c.spec, c.s)
	c.spec.Adapters = &Adapters{Rank: 1, Frozen: start(plain, 1)}
	m := newModel(t, c.spec, c.s)
	params := start(m, 2)
	params[len(params)-1] = 3
	x, y := noise(c.s, c.n, 1)
	got, want := make([]float32, len(params)), make([]float32, len(c.spec.Adapters.Frozen)+1)
	m.Grad(params, x, y, c.n, got)
	w := m.(Merger).Merge(params)
	whole.Grad(w, x, y, c.n, want)
	if last := len(w) - 1; w[last] != 3 || want[last] == 0 || got[len(got)-1] != want[last] {
		t.Errorf("own tensor %v with gradient %v, want 3 and %v", w[last], got[len(got)-1], want[last])
	}
}

// scaled is a loss with one parameter, by which it multiplies the sum of all scores.
type scaled struct{}

func (scaled) Tensors() []layout.Tensor { return []layout.Tensor{{Name: "objective.factor", Len: 1}} }
func (scaled) Answer(_, _ []float32)    {}
func (scaled) Take(_ []int32, s *Scored) (sum float64) {
	for i, z := range s.Scores {
		sum += float64(z)
		s.ByScores[i] = s.Own[0]
	}
	s.ByOwn[0] = float32(sum)
	return sum * float64(s.Own[0])
}

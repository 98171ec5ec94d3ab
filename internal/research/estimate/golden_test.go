package estimate

import (
	"encoding/json"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/golden"
	"tributary/layout"
	"tributary/optim"
)

// replays are the functions that the recorded cases are of, by file.
var replays = map[string]func(*recorded){
	"cge": replayCoordinates, "rge": replayDirections, "mezo": replayMeZO, "es_antithetic": replayES, "zo_rank": replayRanking, "cbo": replayCBO,
	"deepzero-train": replayTraining, "deepzero-grasp": replayScores, "zo_rank-line-search": replayLine, "cbo-hopping": replayHopping, "cbo-minibatch": replaySwarm,
}

// TestGolden replays what reference implementations computed (testdata/golden).
func TestGolden(t *testing.T) {
	dir := "testdata/golden"
	seen := 0
	files, err := filepath.Glob(dir + "/*.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		name, _, _ := strings.Cut(filepath.Base(path), ".")
		replay := replays[name]
		if replay == nil {
			t.Errorf("nothing replays %s", name)
			continue
		}
		seen++
		for _, c := range readGolden(t, path) {
			t.Run(name+"/"+c.text("name"), func(t *testing.T) { c.T = t; replay(c) })
		}
	}
	if seen != len(replays) {
		t.Errorf("%d files are replayed, want %d", seen, len(replays))
	}
}

// recorded is one case: its fields, with those of `hyper`, or of `inputs`, among them.
type recorded struct {
	*testing.T
	fields   map[string]any
	rel, abs float64
}

func readGolden(t *testing.T, path string) (cases []*recorded) {
	t.Helper()
	b, err := golden.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var all struct {
		Tolerance struct {
			Rel     float64
			AbsMax  float64 `json:"abs_times_maxabs_input"`
			Float64 struct{ Rtol, Atol float64 }
		}
		Hyper map[string]any
		Cases []map[string]any
	}
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(path, err)
	}
	for _, c := range all.Cases {
		r := &recorded{T: t, fields: map[string]any{}, rel: all.Tolerance.Rel + all.Tolerance.Float64.Rtol, abs: all.Tolerance.AbsMax + all.Tolerance.Float64.Atol}
		for _, from := range []any{all.Hyper, c["hyper"], c["inputs"], c} {
			m, _ := from.(map[string]any)
			for k, v := range m {
				r.fields[k] = v
			}
		}
		cases = append(cases, r)
	}
	return cases
}

func (c *recorded) text(name string) string { s, _ := c.fields[name].(string); return s }

func (c *recorded) number(name string) float64 {
	x, ok := c.fields[name].(float64)
	if !ok {
		c.Fatalf("%s is %v", name, c.fields[name])
	}
	return x
}
func (c *recorded) vector(name string) []float64 { return flat(c.fields[name]) }
func (c *recorded) list(name string) []any       { l, _ := c.fields[name].([]any); return l }
func (c *recorded) ints(name string) (x []int) {
	for _, v := range c.vector(name) {
		x = append(x, int(v))
	}
	return x
}

// steps calls f for each step with its inputs and what came out.
func (c *recorded) steps(f func(in, want *recorded)) {
	for _, s := range c.list("steps") {
		m := s.(map[string]any)
		f(&recorded{T: c.T, fields: m["inputs"].(map[string]any), rel: c.rel, abs: c.abs}, &recorded{T: c.T, fields: m["expect"].(map[string]any), rel: c.rel, abs: c.abs})
	}
}

// flat are the numbers of nested lists.
func flat(x any) (out []float64) {
	switch x := x.(type) {
	case float64:
		return []float64{x}
	case bool:
		if x {
			return []float64{1}
		}
		return []float64{0}
	case []any:
		for _, y := range x {
			out = append(out, flat(y)...)
		}
	}
	return out
}

func (c *recorded) same(what string, got, want []float64) {
	c.Helper()
	top := 0.0
	for _, w := range want {
		top = max(top, math.Abs(w))
	}
	if len(got) != len(want) {
		c.Fatalf("%s: %d numbers, want %d", what, len(got), len(want))
	}
	for i := range want {
		if !(math.Abs(got[i]-want[i]) <= c.abs+c.rel*top) {
			c.Fatalf("%s: got %v, want %v", what, got, want)
		}
	}
}

// function is what a case minimises.
func (c *recorded) function() func([]float64) float64 {
	sum := func(f func(x float64, i int) float64) func([]float64) float64 {
		return func(x []float64) (y float64) {
			for i, v := range x {
				y += f(v, i)
			}
			return y
		}
	}
	shift, centre := c.vector("shift"), c.vector("centre")
	switch name := c.text("function"); {
	case strings.HasPrefix(name, "0.5 x^T A x"):
		a, b := c.list("A"), c.vector("b")
		return func(x []float64) (y float64) {
			for i := range x {
				for j, v := range flat(a[i]) {
					y += x[i] * v * x[j] / 2
				}
				if b != nil {
					y += b[i] * x[i]
				}
				y += math.Cos(x[i])
			}
			return y
		}
	case strings.HasPrefix(name, "Rastrigin-like"):
		return sum(func(x float64, _ int) float64 { return x*x + 1 - math.Cos(2*math.Pi*x) })
	case name == "rastrigin":
		return sum(func(x float64, i int) float64 { x -= shift[i]; return x*x - 10*math.Cos(2*math.Pi*x) + 10 })
	case name == "sphere":
		return sum(func(x float64, i int) float64 { return (x - centre[i]) * (x - centre[i]) })
	case name == "abs":
		return sum(func(x float64, i int) float64 { return math.Abs(x - centre[i]) })
	case name == "rosenbrock":
		return func(x []float64) (y float64) {
			for i := range x[1:] {
				a, b := x[i]-centre[i], x[i+1]-centre[i+1]
				y += 100*(b-a*a)*(b-a*a) + (1-a)*(1-a)
			}
			return y
		}
	case name == "ackley":
		return func(x []float64) float64 {
			var squares, cosines float64
			for i, v := range x {
				v -= shift[i]
				squares, cosines = squares+v*v/float64(len(x)), cosines+math.Cos(2*math.Pi*v)/float64(len(x))
			}
			return -20*math.Exp(-0.2*math.Sqrt(squares)) - math.Exp(cosines) + 20 + math.E
		}
	}
	c.Fatalf("unknown function %q", c.text("function"))
	return nil
}

// near are losses around x along given vectors.
type near struct {
	x []float64
	z []any
	f func([]float64) float64
}

func (n *near) Here() float64 { return n.f(n.x) }
func (n *near) Loss(i int, step float64) float64 {
	x := slices.Clone(n.x)
	for j, v := range flat(n.z[i]) {
		x[j] += step * v
	}
	return n.f(x)
}

// gradient is the sum of vectors that an estimate weighs.
func (n *near) gradient(w []float64) []float64 {
	g := make([]float64, len(n.x))
	for i, f := range w {
		for j, v := range flat(n.z[i]) {
			g[j] += f * v
		}
	}
	return g
}

// method is an estimate with some hyper-parameters.
func method(t testing.TB, rule string, hyper map[string]any) *Method {
	t.Helper()
	m, err := New(Config{rule, hyper})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// estimated is the gradient of a case by an estimate that weighs vectors.
func (c *recorded) estimated(x []float64, z []any, f func([]float64) float64, rule string, hyper map[string]any, k Step) (g []float64, loss float64) {
	n := &near{x, z, f}
	w, loss := method(c, rule, hyper).Weigh(n, &k)
	return n.gradient(w), loss
}

func replayCoordinates(c *recorded) {
	x, dropped := c.vector("x"), []bool{}
	for _, m := range c.vector("mask") {
		dropped = append(dropped, m == 0)
	}
	if c.fields["mask"] == nil {
		dropped = nil
	}
	for _, ranks := range []int{1, 2, 3, 7} {
		joined := make([]float64, len(x))
		for rank := range ranks {
			p := &Point{Step: Step{Rank: rank, Ranks: ranks}, X: x, Grad: make([]float64, len(x)), Loss: c.function()}
			differences(p, c.number("step_size"), dropped)
			for i, g := range p.Grad {
				joined[i] += g
			}
		}
		c.same("gradient", joined, c.vector("result"))
	}
}

func replayDirections(c *recorded) {
	z := c.list("normals")
	for i := range z { // which the product draws of length 1
		v := flat(z[i])
		size, unit := length(v)+tiny, []any{}
		for _, x := range v {
			unit = append(unit, x/size)
		}
		z[i] = unit
	}
	g, _ := c.estimated(c.vector("x"), z, c.function(), "directions", map[string]any{"directions": len(z), "mu": c.number("step_size"), "central": false, "unit": true}, Step{})
	c.same("gradient", g, c.vector("result"))
}

func replayMeZO(c *recorded) {
	sgd, err := optim.New[float64]("sgd", map[string]any{"lr": c.number("lr"), "weight_decay": c.number("weight_decay")})
	if err != nil {
		c.Fatal(err)
	}
	r := optim.NewRunner(sgd, oneTensor(c, len(c.vector("x0"))), c.vector("x0"), optim.RunnerOptions{})
	for t, z := range c.list("normals") {
		k := z.([]any)
		g, _ := c.estimated(r.Params(), k, c.function(), "directions", map[string]any{"directions": len(k), "mu": c.number("eps")}, Step{})
		r.Step(optim.Input[float64]{G: [optim.NumRoles][]float64{optim.Grad: g}, LR: c.number("lr"), Examples: 1})
		c.same("parameters", r.Params(), flat(c.list("result")[t]))
	}
}

func oneTensor(t testing.TB, n int) *layout.Layout {
	t.Helper()
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{n}}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func replayES(c *recorded) {
	z := c.list("normals")
	for name, ranked := range map[string]bool{"result": false, "result_centered_rank": true} {
		g, _ := c.estimated(c.vector("x"), z, c.function(), "directions", map[string]any{"directions": len(z), "mu": c.number("sigma"), "ranked": ranked}, Step{})
		c.same(name, g, c.vector(name))
	}
}

// A case says in which order probes are, and not what their losses are.
func replayRanking(c *recorded) {
	z, order := c.list("normals"), c.ints("ranking")
	n := 0
	f := func([]float64) float64 { // of probe n
		n++
		if place := slices.Index(order, n-1); place >= 0 {
			return float64(place)
		}
		return float64(len(z))
	}
	g, _ := c.estimated(c.vector("x"), z, f, "ranking", map[string]any{"probes": len(z), "best": len(order), "mu": c.number("mu")}, Step{})
	for i := range g {
		g[i] = -g[i]
	}
	c.same("direction", g, c.vector("result"))
}

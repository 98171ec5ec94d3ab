package objective_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"tributary/internal/test/golden"
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// The golden files of games, of which some need both a formula and an update rule.
func TestGoldenGames(t *testing.T) {
	golden.Replay(t, "games/", map[string]func(*golden.Case){
		"aog-constrained": replayAOG, "oomd-entropic": replayEntropic, "cgo-cg": replayCG, "cgo-trajectories": replayCGO,
		"nash_sgd-exact": replayNash, "nash_sgd-sampled": replayNash, "nash_sgd-projections": replayProjections,
		"rk_dat-trajectories": replayDANN, "sdat-cdan": replaySDAT, "sdat-cdan-mcc": replaySDAT,
	})
}

type settings = map[string]any

func sure[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// side is a tensor in a group of its own.
type side struct {
	name string
	size int
	set  optim.Set
	rate float64 // times the first one's; 0: the same
}

// match is a rule on three shards, whose chunks cut the tensors.
type match struct {
	*optim.Runner[float64]
	spec *optim.Spec
}

func newMatch(rule string, hyper settings, start []float64, sides ...side) match {
	var tensors []layout.Tensor
	var groups []optim.GroupRule[float64]
	for i, s := range sides {
		if s.rate == 0 {
			s.rate = 1
		}
		tensors = append(tensors, layout.Tensor{Name: fmt.Sprint(s.name, "t", i), Shape: []int{s.size}, Group: i})
		groups = append(groups, optim.GroupRule[float64]{Rule: sure(optim.Project(sure(optim.New[float64](rule, hyper)), s.set)), LR: s.rate})
	}
	all := sure(optim.Groups(groups))
	return match{optim.NewRunner(all, sure(layout.New(tensors, 2)), start, optim.RunnerOptions{Shards: 3}), all.Spec()}
}

// update takes one, with the field at each point that the rule publishes.
func (m match) update(rate float64, field func(phase int, z []float64) []float64) {
	for phase := range m.spec.Phases {
		in := optim.Input[float64]{LR: rate}
		in.G[optim.Grad] = field(phase, m.Point(optim.Perturbed))
		m.Phase(phase, in)
	}
}

func onTape(t *tape.Tape, x any) tape.Value {
	all, rows := golden.Flat(x), len(x.([]any))
	return t.Matrix(rows, len(all)/rows, all)
}

func replayAOG(c *golden.Case) {
	in, start := c.Inputs, c.Inputs.Flat("x1")
	var sides []side
	rest := start
	for _, s := range golden.Get[[]golden.Values](in, "sets") {
		set := optim.Set{Kind: s.Text("set"), Low: s.Float("low"), High: s.Float("high"), Radius: s.Float("radius")}
		if set.Kind == "free" {
			set.Kind = ""
		}
		set.Project(rest[:s.Int("size")], s.Int("size"))
		sides, rest = append(sides, side{size: s.Int("size"), set: set}), rest[s.Int("size"):]
	}
	var t tape.Tape
	field := func(_ int, z []float64) []float64 {
		return onTape(&t, in["M"]).Dot(t.Column(z)).Add(onTape(&t, in["q"])).Data()
	}
	m := newMatch("aog", nil, start, sides...)
	m.update(in.Float("eta"), field)
	for _, step := range c.Steps {
		c.Near(step.Expect, "x_half", m.Params())
		m.update(in.Float("eta"), field)
		z, residual := m.Point(optim.Eval), 0.0
		c.Near(step.Expect, "x", z)
		v := field(0, z)
		for _, s := range sides {
			residual, z, v = math.Hypot(residual, optim.Residual(s.set, z[:s.size], v, s.size)), z[s.size:], v[s.size:]
		}
		c.Near(step.Expect, "residual", residual)
	}
}

func replayEntropic(c *golden.Case) {
	in, hyper, rate := c.Inputs, settings{"entropic": true}, c.Inputs.Float("eta")
	if in.Text("mode") == "entropic_adaptive" {
		hyper, rate = settings{"entropic": true, "mode": "convex", "diameter": in["D"], "bound": in["G"], "delta": in["delta"]}, 1
	}
	start := in.Flat("x0")
	sides := []side{{size: len(start)}}
	if n := len(in.List("A")); n > 0 {
		sides, start = []side{{size: n}, {size: n}}, c.Steps[0].Expect.Flat("x_hat")
		for i, x := range c.Steps[0].Expect.Flat("x") { // the file has no start: undo the first step
			start[i] *= start[i] / x
		}
		both := new(tape.Tape).Matrix(2, n, start)
		start = both.Div(both.SumRows()).Data()
	}
	m := newMatch("optimistic", hyper, start, sides...)
	for _, step := range c.Steps {
		m.update(rate, func(_ int, z []float64) []float64 {
			if !in.Has("A") {
				return step.Inputs.Flat("grad")
			}
			return strategic("saddle", settings{"rows": sides[0].size, "matrix": in.Flat("A")}, z).field()
		})
		z := m.Slot("z")
		for i := range z {
			z[i] = math.Exp(z[i])
		}
		c.NearFlat(step.Expect, "x", m.Params())
		c.NearFlat(step.Expect, "x_hat", z)
	}
}

// compete is the direction of cgo, or the field if there is no competition, for a formula that x
// minimises and y maximises.
func compete(how optim.Competition, z []float64, nx int, f func(x, y tape.Value) tape.Value) (direction, residuals []float64) {
	var t tape.Tape
	at := t.Matrix(1, len(z), z)
	field := tape.Grad(nil, f(at.Columns(0, nx), at.Columns(nx, len(z)).Reverse(1)), at)[0]
	if direction = slices.Clone(field.Data()); how == (optim.Competition{}) {
		return direction, nil
	}
	return direction, optim.Compete(how, direction, nx, func(v, out []float64) {
		copy(out, tape.Grad(nil, field.Dot(t.Column(slices.Clone(v))), at)[0].Data())
	})
}

func replayCG(c *golden.Case) {
	in, nx := c.Inputs, len(c.Inputs.List("grad_x"))
	how := optim.Competition{Alpha: in.Float("alpha"), Iterations: 100, Tolerance: in.Float("rtol")}
	d, residuals := compete(how, make([]float64, nx+len(in.List("grad_y"))), nx, func(x, y tape.Value) tape.Value {
		t := x.Tape()
		return x.Dot(onTape(t, in["B"])).Dot(y.T()).Add(x.Dot(onTape(t, in["grad_x"]))).Add(y.Dot(onTape(t, in["grad_y"])))
	})
	c.Near(c.Expect, "direction_x", d[:nx])
	c.Near(c.Expect, "direction_y", new(tape.Tape).Column(d[nx:]).Neg().Data())
	n := min(10, nx-1) // later ones are rounding
	c.Near(golden.Values{"residuals": c.Expect.Flat("residuals_x")[:n]}, "residuals", residuals[:n])
}

// saddleOf is the function of a case.
func saddleOf(in golden.Values) func(x, y tape.Value) tape.Value {
	return func(x, y tape.Value) tape.Value {
		if in.Text("function") == "cubic" {
			return x.Mul(x).Mul(y).Sum()
		}
		form := func(a tape.Value, name string, b tape.Value) tape.Value {
			return a.Dot(onTape(x.Tape(), in[name])).Dot(b.T())
		}
		f := form(x, "A", y)
		if in.Has("P") {
			f = f.Add(form(x, "P", x).Sub(form(y, "Q", y)).Scale(0.5))
		}
		if in.Float("s") != 0 {
			f = f.Add(x.Sin().Mul(y).Sum().Scale(in.Float("s")))
		}
		return f
	}
}

// play returns a match of the two players of a case, and what takes its updates.
func play(in golden.Values, rule string, hyper settings, rate float64) (match, func()) {
	x, y := in.Flat("x0"), in.Flat("y0")
	m := newMatch(rule, hyper, slices.Concat(x, y), side{size: len(x)}, side{size: len(y)})
	return m, func() {
		m.update(rate, func(_ int, z []float64) []float64 { d, _ := compete(m.spec.Compete, z, len(x), saddleOf(in)); return d })
	}
}

func replayCGO(c *golden.Case) {
	in := c.Inputs
	m, update := play(in, "cgo", settings{"alpha": in["alpha"], "optimistic": in["optimistic"], "cg": 50, "tolerance": 1e-14}, in.Float("eta"))
	for _, step := range c.Steps {
		update()
		c.Near(step.Expect, "x", m.Params()[:len(in.List("x0"))])
		c.Near(step.Expect, "y", m.Params()[len(in.List("x0")):])
	}
}

// methodOf is the rule of a method as the files name it.
func methodOf(name string) (string, settings) {
	switch name {
	case "gd", "gda":
		return "sgd", nil
	case "ogda", "ogda_past":
		return "optimistic", settings{"warm_start": true}
	case "eag":
		return "extragradient", settings{"anchored": true}
	case "rk2", "rk2_midpoint":
		return "runge_kutta", settings{"midpoint": name != "rk2"}
	case "rk4":
		return "runge_kutta", settings{"order": 4}
	case "cgo", "ocgo":
		return "cgo", settings{"optimistic": name == "ocgo", "cg": 50, "tolerance": 1e-14}
	}
	return name, nil
}

func TestGoldenGameDynamics(t *testing.T) {
	for _, in := range golden.Read[golden.Values](t, "dynamics/game_dynamics") {
		method := in.Of("hyper").Text("algorithm")
		rule, hyper := methodOf(method)
		if rule == "cgo" {
			hyper["alpha"] = in.Of("hyper")["alpha"]
		}
		m, update := play(in, rule, hyper, in.Of("hyper").Float("eta"))
		point := m.Params
		if method == "aog" || method == "ogda_past" {
			update()
			point = func() []float64 { return m.Slot("z") }
		}
		for step, want := range golden.Get[[][]float64](in, "result") {
			if update(); !slices.EqualFunc(point(), want, func(a, b float64) bool { return math.Abs(a-b) < 1e-9 }) {
				t.Fatalf("%s, step %d: %v, want %v", in.Text("name"), step+1, point(), want)
			}
		}
	}
}

package decide

import (
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/internal/research/net"
	"tributary/internal/test/golden"
)

func TestGolden(t *testing.T) {
	golden.Replay(t, "", map[string]func(*golden.Case){
		"cbo_mw-weights": hedge, "cbo_mw-gp-network": causal, "dac-envs": environments, "dac-qlearning": qLearning,
		"surco-zero-path": route, "surco-zero-sharding": placement, "neur2ro-knapsack": knapsack, "neur2ro-set-encoder": setEncoder, "neur2ro-ccg-pool": robust,
		"mom-online": marginOnline, "mom-offline": marginOffline, "oomd-euclidean": optimistic,
	})
}

var (
	rows = golden.Get[[][]float64]
	ints = golden.Get[[]int]
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

func hedge(c *golden.Case) {
	h, floor := NewHedge(len(c.Steps[0].Inputs.List("ucb"))), math.Inf(-1)
	if c.Inputs.Bool("clip_low") {
		floor = 0
	}
	for _, s := range c.Steps {
		h.Update(s.Inputs.Flat("ucb"), c.Inputs.Float("eta"), floor)
		c.Near(s.Expect, "weights", h)
		c.Near(s.Expect, "choice", h.Choose(s.Inputs.Float("uniform")))
	}
}

func causal(c *golden.Case) {
	in := c.Inputs
	g := &Causal{Actions: rows(in, "X0"), Outcomes: rows(in, "Y0"), Beta: in.Float("beta"), Grid: in.Flat("eta_grid")}
	for k, h := range golden.Get[[]golden.Values](in, "hyper") {
		g.Nodes = append(g.Nodes, Node{golden.Get[[][]int](in, "actions_of_node")[k], golden.Get[[][]int](in, "parents")[k], h.Flat("lengthscale"), h.Float("outputscale"), h.Float("noise")})
	}
	own := Product(in.Flat("levels"), len(in.List("own_slots"))) // which come first
	h := NewHedge(len(own))
	for _, s := range c.Steps {
		var all [][]float64
		for _, a := range own {
			all = append(all, slices.Concat(a, g.Actions[len(g.Actions)-1][len(a):]))
		}
		bounds := must(g.Bounds(all))
		h.Update(bounds, in.Float("eta"), 0)
		c.Near(s.Expect, "ucb", bounds)
		c.Near(s.Expect, "weights", h)
		g.Actions = append(g.Actions, slices.Concat(own[h.Choose(s.Inputs.Float("uniform"))], s.Inputs.Flat("adversary_next")))
		g.Outcomes = append(g.Outcomes, s.Inputs.Flat("outcome"))
	}
}

func environments(c *golden.Case) {
	in := c.Inputs
	if f := in.Flat("coefficients"); f != nil {
		toy := &ToySGD{Linear: f[1], Square: f[2], X: in.Flat("x0")}
		for _, s := range c.Steps {
			a := append(s.Inputs.Flat("action"), math.Inf(-1))
			c.Near(s.Expect, "reward", toy.Step(math.Pow(10, a[0]), math.Pow(10, a[1])))
			c.Near(s.Expect, "x", toy.X)
			c.Near(s.Expect, "velocity", toy.Velocity)
		}
		return
	}
	l := Luby{Start: in.Float("start_shift"), Drift: in.Float("sticky_shift")}
	for _, s := range c.Steps {
		if right := l; right.Step(s.Expect.Int("goal_before")) != 0 {
			c.Errorf("step %d has another goal", l.Steps)
		}
		if c.Near(s.Expect, "reward", l.Step(s.Inputs.Int("action"))); !s.Expect.Bool("truncated") {
			c.Near(s.Expect, "state", slices.Concat(l.Last, slices.Repeat([]int{-1}, 5-len(l.Last)), []int{l.Steps - 1}))
		}
	}
}

func qLearning(c *golden.Case) {
	in, state := c.Inputs, golden.Get[[2]float64]
	q := &QTable[[2]float64]{Actions: in.Int("actions"), Rate: in.Float("alpha"), Discount: in.Float("gamma"), Explore: in.Float("epsilon")}
	for _, s := range c.Steps {
		a := q.Act(state(s.Inputs, "state"), s.Inputs.Float("draw"), s.Inputs.Int("random_action"))
		q.Learn(state(s.Inputs, "state"), a, s.Inputs.Float("reward"), state(s.Inputs, "next"))
		c.Near(s.Expect, "action", a)
	}
	for _, row := range golden.Get[[]golden.Values](c.ExpectFinal, "table") {
		c.Near(row, "values", q.Values(state(row, "state")))
	}
}

// surrogate compares the weights after each number of steps, and returns what most steps find.
func surrogate(c *golden.Case, p Combinatorial, most, patience int) (best []float64, least float64) {
	for i, step := range c.Steps {
		w, s := c.Inputs.Flat("weights"), SurCo{c.Inputs.Float("lambda"), c.Inputs.Float("lr"), i + 1, patience}
		if s.Steps == len(c.Steps) {
			s.Steps = most
		}
		best, least = s.Minimise(p, w)
		c.NearFlat(step.Expect, "weights", w)
	}
	return best, least
}

func route(c *golden.Case) {
	in := c.Inputs
	r := &Route{in.Int("nodes"), in.Int("source"), in.Int("target"), golden.Get[[][2]int](in, "edges"), in.Flat("mean"), in.Flat("variance"), in.Float("threshold")}
	_, late := surrogate(c, r, in.Int("max_iters"), in.Int("patience"))
	c.Near(c.ExpectFinal, "best_score", -late)
	late, _ = r.Cost(r.Solve(r.Mean))
	c.Near(c.ExpectFinal, "baseline_least_mean", -late)
}

func placement(c *golden.Case) {
	in := c.Inputs
	p := &Placement{in.Flat("size"), in.Flat("compute"), in.Flat("communication"), in.Int("devices"), in.Float("capacity")}
	best, least := surrogate(c, p, len(c.Steps), len(c.Steps))
	c.Near(c.ExpectFinal, "best", least)
	c.Near(golden.Values{"assignment": p.Choice(ints(c.ExpectFinal, "assignment"))}, "assignment", best)
}

func knapsackOf(v golden.Values) *Knapsack {
	return &Knapsack{v.Flat("c"), v.Flat("p_bar"), v.Flat("p_hat"), v.Flat("f"), v.Flat("t"), v.Float("C"), v.Float("budget")}
}

func knapsack(c *golden.Case) {
	k, least := knapsackOf(c.Inputs), math.Inf(1)
	for _, s := range c.Steps {
		x := s.Inputs.Flat("x")
		c.Near(s.Expect, "first_stage", k.First(x))
		c.Near(s.Expect, "second_stage", k.Second(x, s.Inputs.Flat("xi")))
		c.Near(s.Expect, "worst_case", must(k.Worst(x)))
	}
	for _, x := range k.Choices() {
		least = min(least, k.First(x)+must(k.Worst(x)))
	}
	c.Near(c.ExpectFinal, "optimal_value", least)
}

func encoderOf(in golden.Values) (SetEncoder, *net.Net) {
	n, width := &net.Net{Weights: net.Weights{}}, map[string][2]int{}
	for name, layers := range golden.Get[map[string][2]golden.Values](in, "weights") {
		width[name] = [2]int{len(layers[0].List("weight")), len(layers[1].List("weight"))}
		for i, which := range []string{"_in.", "_out."} {
			n.Weights[name+which+"weight"], n.Weights[name+which+"bias"] = layers[i].Flat("weight"), layers[i].Flat("bias")
		}
	}
	return SetEncoder{width["x_embed"], width["x_post"], width["value"][0], in.Text("aggregate") == "mean"}, n
}

func setEncoder(c *golden.Case) {
	in, sets := c.Inputs, golden.Get[[][][]float64]
	e, n := encoderOf(in)
	values := n.Full(1, 0, 0)
	for i, items := range ints(in, "items") {
		values = values.ConcatCols(e.Predict(n, sets(in, "x")[i][:items], sets(in, "xi")[i][:items]))
	}
	c.Near(c.Expect, "value", values.Data())
	miss := values.Sub(n.Rows(in.Flat("targets")))
	grads := n.Gradients(miss.Mul(miss).Mean())
	for i, name := range golden.Get[[]string](c.Expect, "gradient_names") {
		_, name, _ = strings.Cut(name, ".")
		c.NearFlat(golden.Values{name: c.Expect.List("gradients")[i]}, name, grads[name])
	}
}

func robust(c *golden.Case) {
	in, k := c.Inputs, knapsackOf(c.Inputs.Of("instance"))
	e, n := encoderOf(in)
	low, high, pool := in.Flat("feature_min"), in.Flat("feature_max"), rows(in, "pool")
	predict := func(x, scenario []float64) float64 {
		return e.Predict(n, k.Items(x, low, high), k.Items(scenario, low, high)).Float()
	}
	rounds := k.Robust(pool, in.Float("tolerance"), predict)
	if len(rounds) != len(c.Steps) {
		c.Fatalf("%d rounds, want %d", len(rounds), len(c.Steps))
	}
	for i, s := range c.Steps {
		c.Near(s.Expect, "x", rounds[i])
		c.Near(s.Expect, "adversary_value", predict(rounds[i], pool[s.Expect.Int("adversary")]))
	}
}

package search

import (
	"math"
	"testing"

	"tributary/internal/test/golden"
)

func TestGolden(t *testing.T) {
	golden.Replay(t, "", map[string]func(*golden.Case){"config-lcb": belief, "config-baselines": belief, "pso-neuron": replayNeurons, "pso-gbest": flock, "acband-parameters": plan, "acband-run": race})
}

// flock replays a swarm on a test function.
func flock(c *golden.Case) {
	in := c.Inputs
	s := NewSwarm(golden.Get[[][]float64](in, "x0"), golden.Get[[][]float64](in, "velocity0"))
	s.Inertia, s.Own, s.Common, s.Low, s.High = in.Float("w"), in.Float("c1"), in.Float("c2"), in.Float("low"), in.Float("high")
	s.Most = in.Float("vmax_fraction") * (s.High - s.Low)
	shift := golden.Get[[]float64](in, "shift")
	judge := func() (values []float64) {
		for _, p := range s.Particles {
			z := make([]float64, len(p.X))
			for i := range z {
				z[i] = p.X[i] - shift[i]
			}
			values = append(values, functions[in.Text("function")](z))
		}
		s.Observe(values)
		return values
	}
	judge()
	ones := make([][]float64, len(s.Particles))
	for i := range ones {
		for range shift {
			ones[i] = append(ones[i], 1)
		}
	}
	for _, step := range c.Steps {
		own, common := ones, ones
		if step.Inputs.Has("r1") {
			own, common = golden.Get[[][]float64](step.Inputs, "r1"), golden.Get[[][]float64](step.Inputs, "r2")
		}
		s.Move(own, common)
		values := judge()
		var x, velocity [][]float64
		var bests []float64
		for _, p := range s.Particles {
			x, velocity, bests = append(x, p.X), append(velocity, p.Velocity), append(bests, p.BestValue)
		}
		for name, got := range map[string]any{"x": x, "velocity": velocity, "losses": values, "pbest_losses": bests, "gbest": s.Best, "gbest_loss": s.BestValue} {
			c.Near(step.Expect, name, got)
		}
	}
}

// functions have their minimum, 0, at 0 (rosenbrock at 1).
var functions = map[string]func(z []float64) float64{
	"sphere": func(z []float64) (sum float64) {
		for _, x := range z {
			sum += x * x
		}
		return sum
	},
	"rastrigin": func(z []float64) (sum float64) {
		for _, x := range z {
			sum += x*x - 10*math.Cos(2*math.Pi*x) + 10
		}
		return sum
	},
	"rosenbrock": func(z []float64) (sum float64) {
		for i, x := range z[:len(z)-1] {
			sum += 100*(z[i+1]-x*x)*(z[i+1]-x*x) + (1-x)*(1-x)
		}
		return sum
	},
}

func plan(c *golden.Case) {
	n, k := c.Expect.Int("N"), c.Inputs.Int("k")
	r := NewRace(n, k)
	c1, c2, c3 := raceCosts(float64(n+1), float64(len(r.Epochs)), float64(k))
	for name, got := range map[string]any{"n0": n + 1, "epochs": len(r.Epochs), "c1": c1, "c2": c2, "c3": c3} {
		c.Near(c.Expect, name, got)
	}
	for i, want := range c.Expect.List("per_epoch") {
		e := &r.Epochs[i]
		for name, got := range map[string]any{"e": i + 1, "n": e.Configurations, "rho": math.Log2(e.Share), "c": e.Cost, "instances_of_20118": int(20118 / e.Cost),
			"rounds": r.Rounds(e), "survivors_of_k": max(1, e.left(k))} {
			c.Near(want.(map[string]any), name, got)
		}
	}
}

func race(c *golden.Case) {
	in := c.Inputs
	times, instances := golden.Get[[][]float64](in, "runtimes"), golden.Get[[][]int](in, "instances")
	r := NewRace(in.Int("N"), in.Int("k"))
	best := []int{in.Int("first_incumbent")}
	cpu, wall := 0.0, 0.0
	for i, fresh := range golden.Get[[][]int](in, "new_configurations") {
		e, want := &r.Epochs[i], golden.Values(c.Expect.List("per_epoch")[i].(map[string]any))
		was := [2]float64{cpu, wall}
		left, ok := r.Eliminate(e, append(fresh, best...), len(instances[i]), func(group []int, instance int) (winner int, ok bool) {
			least := math.Inf(1)
			for k, configuration := range group {
				if x := min(times[configuration][instances[i][instance]], in.Float("timeout")); x < least {
					winner, least = k, x
				}
			}
			cpu, wall = cpu+least*float64(len(group)), wall+least
			return winner, true
		})
		if best = left[len(left)-1]; !ok {
			c.Fatal("it ended early")
		}
		for name, got := range map[string]any{"n": e.Configurations, "rounds": r.Rounds(e), "survivors": left, "incumbent": best, "cpu": cpu - was[0], "wall": wall - was[1]} {
			c.Near(want, name, got)
		}
	}
	c.Near(c.Expect, "incumbent", best)
	c.Near(c.Expect, "cpu", cpu)
}

// belief replays searches over a grid: what is expected of its points, and which is asked next.
func belief(c *golden.Case) {
	in := c.Inputs
	rbf := func(r float64) float64 { return math.Exp(-r * r / 2) }
	g := &Process{Kernel: map[string]Kernel{"rbf": rbf, "matern52": Matern52}[in.Text("kernel")],
		Length: in.Float("length"), Variance: in.Float("variance"), Noise: in.Float("noise")}
	grid := in.Of("grid")
	points := lattice(golden.Get[[][2]float64](grid, "bounds"), grid.Int("points"))
	var asked [][]float64
	for _, p := range golden.Get[[]int](in, "initial") {
		asked = append(asked, points[p])
	}
	answers := golden.Get[[][]float64](in, "initial_values")
	feasible := func() float64 {
		best := math.Inf(1)
	next:
		for i, y := range answers[0] {
			for _, g := range answers[1:] {
				if g[i] > 0 {
					continue next
				}
			}
			best = min(best, y)
		}
		return best
	}
	for i, s := range c.Steps {
		var b Belief
		b.Mean, b.Variance = g.Fit(asked).Posterior(answers, points)
		var mean, variance [][]float64
		for _, m := range b.Mean {
			mean, variance = append(mean, m[:5]), append(variance, b.Variance[:5])
		}
		c.Near(s.Expect, "mean", mean)
		c.Near(s.Expect, "variance", variance)
		var p int
		var score float64
		switch in.Text("method") {
		case "cei":
			p, score = b.Improving(feasible())
		case "penalty":
			p, score = b.Penalised(in.Float("beta"), in.Float("penalty"))
		default:
			p, score = b.Optimistic(in.Float("beta"))
		}
		if s.Expect.Bool("declare_infeasible") {
			if p != -1 {
				c.Errorf("step %d: asks point %d, want none", i, p)
			}
			return
		}
		c.Near(s.Expect, "chosen", p)
		c.Near(s.Expect, "score", score)
		asked = append(asked, points[p])
		for k, y := range golden.Get[[]float64](s.Inputs, "observed") {
			answers[k] = append(answers[k], y)
		}
		if s.Expect.Has("best_feasible") {
			c.Near(s.Expect, "best_feasible", feasible())
		}
	}
}

// lattice is the product of evenly spaced points, the first axis slowest, rounded to float32.
func lattice(bounds [][2]float64, n int) [][]float64 {
	all := [][]float64{nil}
	for _, b := range bounds {
		var next [][]float64
		for _, p := range all {
			for i := range n {
				x := float64(float32(b[0] + float64(i)*(b[1]-b[0])/float64(n-1)))
				next = append(next, append(p[:len(p):len(p)], x))
			}
		}
		all = next
	}
	return all
}

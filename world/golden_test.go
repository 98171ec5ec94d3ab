package world

import (
	"cmp"
	"math"
	"slices"
	"testing"

	"tributary/internal/test/golden"
	"tributary/objective"
)

func sourceOf(t *testing.T, c Config, rule string) *Source {
	t.Helper()
	l, err := objective.New(objective.Config{Rule: rule})
	if err != nil {
		t.Fatal(err)
	}
	c.Games, c.Steps = cmp.Or(c.Games, 2), cmp.Or(c.Steps, 8)
	s, err := NewSource(c, l, 1)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func gameOf(t *testing.T, name string, hyper map[string]any) *games {
	return sourceOf(t, Config{Name: name, Hyper: hyper}, "cloning").World.(*games)
}

func TestGolden(t *testing.T) {
	golden.Records(t, map[string]func(golden.Record){
		"env_cartpole": func(r golden.Record) {
			replayMoves(r, gameOf(r.T, "cartpole", nil), 1, func(s []float64) float64 { return float64(oneIf(0.1*s[0]+0.3*s[1]+3*s[2]+0.6*s[3] > 0)) })
		},
		"env_mountaincar": func(r golden.Record) {
			replayMoves(r, gameOf(r.T, "mountaincar", nil), 1, func(s []float64) float64 { return math.Copysign(1, s[1]) })
		},
		"env_pendulum": func(r golden.Record) {
			g := gameOf(r.T, "pendulum", nil)
			replayMoves(r, g, 0.5, func([]float64) float64 { return 0.25 })
			for i, angle := range r.List("angles") {
				reward, _ := g.Move([]float64{angle.(float64), 0}, 0, 0)
				r.Same("angle", math.Sqrt(-reward), math.Abs(r.Flat("result")[i]))
			}
		},
		"env_discounting_chain": func(r golden.Record) {
			replayMoves(r, gameOf(r.T, "chain", map[string]any{"best": r.Of("hyper")["mapping_seed"]}), 1, func([]float64) float64 { return 0 })
		},
	})
}

// replayMoves takes the listed actions, times scale, and those of a policy between them.
func replayMoves(r golden.Record, g *games, scale float64, between func(s []float64) float64) {
	s, made := make([]float64, g.State), 0
	if g.Start(s, 0, 0); r.Has("start") {
		s = r.Flat("start")
	}
	for _, step := range r.Each("steps") {
		for made++; made < step.Int("step"); made++ {
			if _, over := g.Move(s, between(s), 0); over {
				r.Fatalf("over after %d moves", made)
			}
		}
		if step.Has("before") {
			s = step.Flat("before")
		}
		reward, terminated := g.Move(s, scale*step.Float("action"), 0)
		if step.Want("reward", reward); step.Has("state") {
			step.Want("state", s)
		}
		if x := make([]float32, g.spec.Inputs); step.Has("obs") {
			g.observe(s, x)
			step.Rel = 1e-7
			step.Want("obs", x)
		}
		if terminated != (step.Bool("terminated") || step.Bool("done")) || step.Has("truncated") && step.Bool("truncated") != (made == g.Limit) {
			r.Errorf("move %d: terminated is %v, the limit %d", made, terminated, g.Limit)
		}
	}
}

func TestGoldenTours(t *testing.T) {
	golden.RecordsOf(t, "../objective/rl/testdata/golden/rl4co.json.gz", func(r golden.Record) {
		for i := range r.List("tours") {
			cities, order := golden.Get[[][][]float64](r.Values, "locations")[i], golden.Get[[][]int](r.Values, "tours")[i]
			g, s, sum := gameOf(r.T, "tours", map[string]any{"cities": len(cities)}), append(tour{0}, slices.Concat(cities...)...), 0.0
			s.visit(order[0])
			for _, city := range order[1:] {
				reward, _ := g.Move(s, float64(slices.Index(s, cities[city][0])/2-s.here()-1), 0)
				sum += reward
			}
			r.Same("reward", sum, r.Flat("reward")[i])
		}
	})
}

package world

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/base/solve"
	"tributary/optim"
	"tributary/world/mdp"
)

func init() {
	RegisterGame(Def{
		Name: "tables",
		Doc:  "a small Markov decision process, played for 50 moves and solved exactly",
		Hypers: []optim.Hyper{
			{Name: "kind", Default: "random", Choices: []string{"random", "boyan", "baird"}, Doc: "random tables, or Boyan's chain or Baird's star, where only values are to be learned"},
			{Name: "states", Default: 8, Min: 2, Max: 64, Doc: "of random tables"}, {Name: "actions", Default: 3, Min: 2, Max: 16, Doc: "of random tables"}, {Name: "seed", Default: 0, Max: 1 << 30, Doc: "of random tables"},
			{Name: "outliers", Default: 0.0, Max: 1, Doc: "share of rewards that are off by ±100"},
		},
		Games: 8, Steps: 64, Epochs: 4,
		Settings: []string{"model.kind=softmax", "optimizer.hyper.lr=0.01", "steps=2000"},
	}, tables)
}

// tables has the number of the state as its state. Episodes start anywhere.
func tables(v optim.Values) Game {
	const moves = 50
	p, outliers := mdp.Random(v.Int("states"), v.Int("actions"), uint64(v.Int("seed"))), v.Float("outliers")
	var features [][]float64
	switch v.String("kind") {
	case "boyan":
		p, features = mdp.Boyan()
	case "baird":
		p, features = mdp.Baird()
	}
	states := make([][]float64, p.States())
	for i := range states {
		states[i] = []float64{float64(i)}
	}
	g := Game{State: 1, Inputs: p.States(), Actions: p.Actions(), Limit: moves, OneHot: features == nil,
		Start:   func(s []float64, k rng.Key, _ int) { s[0] = float64(k.IntN(0, p.States())) },
		Observe: func(s []float64, x []float32) { x[int(s[0])] = 1 },
		Move: func(s []float64, action float64, k rng.Key) (float64, bool) {
			next, reward := p.Move(int(s[0]), int(action), k.Float64(0))
			if s[0] = float64(next); k.Float64(1) < outliers {
				reward += math.Copysign(100, k.Float64(2)-0.5)
			}
			return reward, p.Terminal(next)
		},
		Exact:   func(policy Policy) float64 { return solve.Sum(p.Returns(policy(states), moves)) / float64(p.States()) },
		Optimal: func(gamma float64) ([][]float64, []float64) { return states, p.Optimal(gamma) },
	}
	if features != nil {
		g.Inputs, g.Observe = len(features[0]), func(s []float64, x []float32) { narrow(x, features[int(s[0])]) }
	}
	return g
}

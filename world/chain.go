package world

import (
	"tributary/internal/base/rng"
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	RegisterGame(Def{
		Name:   "chain",
		Doc:    "the discounting chain: the first action chooses a reward of 1 after 1, 3, 10, 30 or 100 moves; one of them is 1.1",
		Hypers: []optim.Hyper{{Name: "best", Default: 3, Max: 4, Doc: "the action that earns 1.1"}},
		Games:  8, Steps: 100, Epochs: 4,
		Settings: []string{"batch=200", "steps=2000", "objective.hyper={gamma: 1, lambda: 1}"},
	}, chain)
}

// chain has the state first action (−1 before it), moves made.
func chain(v optim.Values) Game {
	const length = 100
	delays, rewards := []float64{1, 3, 10, 30, length}, []float64{1, 1, 1, 1, 1}
	rewards[v.Int("best")] = 1.1
	return Game{State: 2, Inputs: 2, Actions: len(delays), Limit: length, Fixed: true,
		Start:   func(s []float64, _ rng.Key, _ int) { s[0] = -1 },
		Observe: func(s []float64, x []float32) { narrow(x, []float64{s[0], s[1] / length}) },
		Move: func(s []float64, action float64, _ rng.Key) (reward float64, _ bool) {
			if s[1] == 0 {
				s[0] = action
			}
			if s[1]++; s[1] == delays[int(s[0])] {
				reward = rewards[int(s[0])]
			}
			return reward, s[1] == length
		},
		Exact: func(policy Policy) float64 { return solve.Dot(policy([][]float64{{-1, 0}})[0], rewards) },
	}
}

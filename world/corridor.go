package world

import (
	"tributary/internal/base/rng"
	"tributary/optim"
)

func init() {
	RegisterGame(Def{
		Name:   "corridor",
		Doc:    "a long answer of binary tokens; the only reward comes at its end and is the share of ones, with noise",
		Hypers: []optim.Hyper{{Name: "length", Default: 256, Min: 1, Max: 1024, Doc: "tokens of an answer"}, {Name: "noise", Default: 0.05, Max: 1e6, Doc: "standard deviation of the reward's noise"}},
		Games:  8, Steps: 256, Epochs: 4,
		Settings: []string{"model.kind=softmax", "objective=vc_ppo", "steps=400", "eval.every=20", "optimizer.hyper.lr=0.03"},
	}, corridor)
}

// corridor has the state tokens written, ones among them. It observes both as shares of the length.
func corridor(v optim.Values) Game {
	length, noise := float64(v.Int("length")), v.Float("noise")
	return Game{State: 2, Inputs: 2, Actions: 2, Limit: int(length), Fixed: true,
		Start:   func([]float64, rng.Key, int) {},
		Observe: func(s []float64, x []float32) { narrow(x, []float64{s[0] / length, s[1] / length}) },
		Move: func(s []float64, action float64, k rng.Key) (float64, bool) {
			if s[0], s[1] = s[0]+1, s[1]+action; s[0] < length {
				return 0, false
			}
			return s[1]/length + noise*k.Normal(0), true
		},
		Exact: func(policy Policy) (share float64) {
			chance, states := []float64{1}, [][]float64(nil) // by the number of ones
			for t := range int(length) {
				states = append(states, []float64{0, float64(t)})
				for _, s := range states {
					s[0] = float64(t)
				}
				next := make([]float64, t+2)
				for ones, p := range policy(states) {
					next[ones] += chance[ones] * p[0]
					next[ones+1] += chance[ones] * p[1]
					share += chance[ones] * p[1] / length
				}
				chance = next
			}
			return share
		},
	}
}

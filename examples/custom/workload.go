package main

import (
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
	"tributary/world"
)

// Only this program registers the objective "balance" and the environment "hallway". The servers have neither.
func init() {
	objective.Register(objective.Def{
		Name: "balance", Doc: "the shortest x whose elements add up to 1, with a price that enforces it",
		Problem: objective.Problem{Alone: true, Game: true, Rival: "price", Data: "none", Rule: "extragradient", Rate: 0.2},
		Own: func(optim.Values, int) []layout.Tensor {
			return []layout.Tensor{{Name: "x", Shape: []int{1, 4}, Len: 4}, {Name: "price", Shape: []int{1, 1}, Len: 1}}
		},
		Loss: func(b *objective.Batch) tape.Value {
			x, price := b.Get("x"), b.Get("price").Reverse(1) // The price's player maximises.
			return x.Mul(x).Sum().Add(price.Mul(x.Sum().Plus(-1)))
		},
	})

	const length = 8
	hallway := world.Def{Name: "hallway", Doc: "an agent walks left or right until it reaches the exit", Games: 8, Steps: 32, Epochs: 4}
	world.RegisterGame(hallway, func(optim.Values) world.Game {
		return world.Game{State: 1, Inputs: 1, Actions: 2, Limit: 30,
			Start:   func(s []float64, k world.Key, _ int) { s[0] = float64(k.IntN(0, length)) },
			Observe: func(s []float64, x []float32) { x[0] = float32(s[0] / length) },
			Move: func(s []float64, action float64, _ world.Key) (reward float64, terminated bool) {
				s[0] = max(s[0]+2*action-1, 0)
				return -1, s[0] == length
			},
		}
	})
}

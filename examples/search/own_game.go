package main

import (
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	objective.Register(objective.Def{
		Name: "budget", Doc: "the shortest x whose elements add up to 1, with a price that enforces it",
		Problem: objective.Problem{Alone: true, Game: true, Rival: "price", Data: "none", Rule: "extragradient", Rate: 0.2},
		Own: func(optim.Values, int) []layout.Tensor {
			return []layout.Tensor{{Name: "x", Shape: []int{1, 4}, Len: 4}, {Name: "price", Shape: []int{1, 1}, Len: 1}}
		},
		Loss: func(b *objective.Batch) tape.Value {
			x, price := b.Get("x"), b.Get("price").Reverse(1) // its player maximises
			return x.Mul(x).Sum().Add(price.Mul(x.Sum().Plus(-1)))
		},
	})
}

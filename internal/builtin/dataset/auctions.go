package dataset

import (
	"math"

	"tributary/internal/base/rng"
)

// auctions are of 6 ads, each with a bid. How likely a click is goes up and down with the
// features, so that small models cannot get it right everywhere.
var auctions = recipe{
	name: "auctions", dim: 6, classes: []string{"ignored", "clicked"}, n: 6 * 1000,
	beside: []Beside{{Name: "bid", Width: 1}, {Name: "auction", Width: 1}},
	example: func(i int, k rng.Key) ([]float64, int, [][]float64) {
		x, rate := uniform(k, 6), 0.05
		for _, v := range x[:3] {
			wave := float64(2.5 * v)
			rate += float64(0.6 * math.Abs(wave-math.Floor(wave+0.5)))
		}
		class := 0
		if k.Float64(6) < rate {
			class = 1
		}
		return x, class, [][]float64{{0.5 + float64(1.5*k.Float64(7))}, {float64(i / 6)}}
	},
}

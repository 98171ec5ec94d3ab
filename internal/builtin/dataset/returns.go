package dataset

import (
	"math"

	"tributary/internal/base/rng"
)

// returns are daily, with a weak signal, calm and nervous weeks, and heavy tails (Student's t
// with 3 degrees of freedom). The class says whether the price goes up.
var returns = recipe{
	name: "returns", dim: 8, classes: []string{"down", "up"}, n: 5000,
	beside: []Beside{{Name: "returns", Width: 1}},
	example: func(i int, k rng.Key) ([]float64, int, [][]float64) {
		x := uniform(k, 8)
		tail := 0.0
		for j := range uint64(3) {
			v := k.Normal(9 + j)
			tail += float64(v * v)
		}
		r := k.Normal(8) / math.Sqrt(tail/3+1e-3)
		for j, v := range x[:4] {
			r += float64((v - 0.5) * float64(1-2*(j%2)))
		}
		r *= []float64{0.004, 0.015}[i/100%2]
		class := 0
		if r > 0 {
			class = 1
		}
		return x, class, [][]float64{{r}}
	},
}

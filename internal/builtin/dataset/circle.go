package dataset

import (
	"math"

	"tributary/internal/base/rng"
)

// circle is for diffusion models: points of 8 kinds around a circle, with noise in one of 40
// strengths. Features are the noisy point, the strength and the kind; the two scores of a
// model are to be the noise. The class says which of its coordinates is greater. A copy does
// not say the kind.
var circle = recipe{
	name: "circle", dim: 11, classes: []string{"x", "y"}, n: 10000,
	beside: []Beside{{Name: "noise", Width: 2}, copies("unconditional", 1)},
	example: func(_ int, k rng.Key) ([]float64, int, [][]float64) {
		kind, t := k.IntN(0, 8), float64(1+k.IntN(1, 40))/40
		side := math.Sqrt(0.5)
		centre := [][2]float64{{1, 0}, {side, side}, {0, 1}, {-side, side}, {-1, 0}, {-side, -side}, {0, -1}, {side, -side}}[kind]
		x, noise := make([]float64, 11), []float64{k.Normal(2), k.Normal(3)}
		for j := range noise {
			point := centre[j] + float64(0.1*k.Normal(uint64(4+j)))
			x[j] = float64(math.Sqrt(1-float64(t*t))*point) + float64(t*noise[j])
		}
		x[2] = t
		unknown := append([]float64(nil), x...)
		x[3+kind] = 1
		class := 0
		if noise[1] > noise[0] {
			class = 1
		}
		return x, class, [][]float64{noise, unknown}
	},
}

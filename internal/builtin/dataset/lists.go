package dataset

import "tributary/internal/base/rng"

// lists are of 10 items, with a relevance of 0 to 3 that follows from their features and
// chance. The class says whether it is 2 or 3.
var lists = recipe{
	name: "lists", dim: 8, classes: []string{"irrelevant", "relevant"}, n: 10 * 500,
	beside: []Beside{{Name: "relevance", Width: 1}, {Name: "list", Width: 1}},
	example: func(i int, k rng.Key) ([]float64, int, [][]float64) {
		x := uniform(k, 8)
		score := float64(0.6 * k.Normal(8))
		for j, v := range x {
			score += float64((v - 0.5) * float64(j-3))
		}
		relevance := 0
		for _, limit := range []float64{0.5, 1.5, 2.5} {
			if score > limit {
				relevance++
			}
		}
		return x, relevance / 2, [][]float64{{float64(relevance)}, {float64(i / 10)}}
	},
}

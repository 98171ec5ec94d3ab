package dataset

import "tributary/internal/base/rng"

// reviews is a synthetic data set of bags of 40 words. The first 12 words express the opinion, and each text has few of
// them; 6 others correlate with it in nine of ten texts but mean nothing. Each text has two copies: one with the words
// that annotators gave as reasons, and one with all other words.
var reviews = recipe{
	name: "reviews", dim: 40, classes: []string{"bad", "good"}, n: 1500,
	beside: []Beside{{Name: "explained", Width: 1}, copies("rationale", 2)},
	example: func(_ int, k rng.Key) ([]float64, int, [][]float64) {
		class := k.IntN(0, 2)
		x, reasons, rest := make([]float64, 40), make([]float64, 40), make([]float64, 40)
		aside, explained := class, 0.0
		if k.Float64(1) < 0.1 {
			aside = 1 - class
		}
		for j, u := range uniform(k.WithString("words"), len(x)) {
			often := 0.2
			switch {
			case j < 12 && j%2 == class:
				often = 0.25
			case j < 12:
				often = 0.02
			case j < 18 && j%2 == aside:
				often = 0.7
			case j < 18:
				often = 0.1
			}
			if u >= often {
				continue
			}
			x[j] = 1
			if j < 12 {
				reasons[j], explained = 1, 1
			} else {
				rest[j] = 1
			}
		}
		return x, class, [][]float64{{explained}, append(reasons, rest...)}
	},
}

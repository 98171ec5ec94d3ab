package main

import (
	"fmt"
	"math"

	"tributary/internal/builtin/dataset"
)

// cover returns a grid on the unit disc. Points just outside move onto the rim, so that every point of the disc is
// within spacing of the grid.
func cover(spacing float64) (points [][2]float64) {
	reach := math.Ceil(1 / spacing)
	for i := -reach; i <= reach; i++ {
		for j := -reach; j <= reach; j++ {
			x, y := i*spacing, j*spacing
			if norm := math.Hypot(x, y); norm <= 1+spacing {
				points = append(points, [2]float64{x / max(1, norm), y / max(1, norm)})
			}
		}
	}
	return points
}

// gridRegret minimises convex losses on the unit disc, with the points of a grid as experts. Each loss is half the
// distance from one of 16 lines through a hidden point. The regret is against that point, which is not on the grid.
//
// Asi et al., ICML 2023, arXiv:2302.14154, recalled.
func gridRegret(rounds int, k dataset.Random) (lost float64) {
	const lipschitz, budget, switches = 0.5, 2.0, 4
	spacing := 100 / float64(rounds) // With a fixed spacing, the regret would grow linearly.
	points, hidden := cover(spacing), numbers(2, k.WithString("hidden").Float64)
	lines := make([][]float64, 16)
	for i := range lines {
		sin, cos := math.Sincos(math.Pi * float64(i) / float64(len(lines)))
		for _, p := range points {
			lines[i] = append(lines[i], lipschitz*math.Abs(cos*(p[0]-hidden[0]+0.5)+sin*(p[1]-hidden[1]+0.5)))
		}
	}
	losses := make([][]float64, rounds)
	for t := range losses {
		losses[t] = lines[k.WithString("losses").IntN(uint64(t), len(lines))]
	}
	followed, _ := newExperts(rounds, switches, float64(rounds)*lipschitz*spacing, budget, laplaceNoise, k).play(losses)
	for t, x := range followed {
		lost += losses[t][x]
	}
	return lost
}

func gridRegrets(rounds int) []float64 {
	return overSeeds(func(k dataset.Random) float64 { return gridRegret(rounds, k) })
}

func showGrid() {
	for _, rounds := range []int{2000, 10000} {
		fmt.Printf("convex losses on a grid, %d rounds: regrets %.0f\n", rounds, gridRegrets(rounds))
	}
}

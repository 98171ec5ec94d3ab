package rl

import (
	"slices"
	"testing"

	"tributary/tape"
)

// Task 2 is half of task 0, which came before, and a quarter of task 1.
func TestTransferError(t *testing.T) {
	weights, given := [][]float64{{2, 0}, {0, 4}, {1, 1}}, [][]float64{{1, 9, 0.5}}
	for share, want := range map[float64][2]float64{0.25: {0, 0}, 0: {1, -8}, 0.75: {4, 16}} {
		row := new(tape.Tape).Column([]float64{7, 1, share})
		y := TransferError(row, given, weights, []int{0}, 1)
		if g := tape.Grad(nil, y, row)[0].Data(); y.Float() != want[0] || !slices.Equal(g, []float64{0, 0, want[1]}) {
			t.Errorf("share %v: error %v with gradient %v, want %v", share, y.Float(), g, want)
		}
	}
}

// Sixteen times the rounds bring far less than sixteen times the regret.
func TestExp3PHasSublinearParetoRegret(t *testing.T) {
	means := [][]float64{{0.9, 0.5}, {0.5, 0.9}, {0.2, 0.1}, {0.3, 0.2}}
	regret := func(rounds int) float64 {
		return ParetoRegret(means, Exp3P(len(means), rounds, 1, func(_, arm int) float64 { return means[arm][0] }))
	}
	if few, many := regret(1000), regret(16000); many > 6*few {
		t.Errorf("regret %v after 1,000 rounds and %v after 16,000", few, many)
	}
}

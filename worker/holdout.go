package worker

import (
	"math"
	"slices"

	"tributary/internal/base/rng"
)

// holdOut moves a random share of each client's examples from Parts to Held.
func (t *Task) holdOut(share float64) {
	if share == 0 {
		return
	}
	draw := t.drawByPosition
	if t.Spec.HoldsOutByValues() {
		draw = t.drawByValues
	}
	t.Held = make([][]int, len(t.Parts))
	for client, part := range t.Parts {
		var rest []int
		for i, held := range draw(client, share) {
			if held {
				t.Held[client] = append(t.Held[client], part[i])
			} else {
				rest = append(rest, part[i])
			}
		}
		t.Parts[client] = rest
	}
}

// drawByPosition marks the given share of a client's examples, rounded down.
func (t *Task) drawByPosition(client int, share float64) []bool {
	order := make([]int, len(t.Parts[client]))
	rng.New(t.Spec.Seed, "holdout").With(uint64(client)).Perm(order)
	held := make([]bool, len(order))
	for _, at := range order[:int(share*float64(len(order)))] {
		held[at] = true
	}
	return held
}

// drawByValues marks each of a client's examples with the probability share, by a hash of the seed and the example. It
// leaves at least one example for training.
//
// Equal rows get a draw each. In a table of a few categories, one draw for all of them would keep whole kinds of rows
// out of the training, and measure the model only on those.
func (t *Task) drawByValues(client int, share float64) []bool {
	part := t.Parts[client]
	held := make([]bool, len(part))
	draws := make([]float64, len(part))
	copies := map[rng.Key]uint64{}
	for i, example := range part {
		key := t.rowKey(example)
		draws[i] = key.Float64(copies[key])
		held[i] = draws[i] < share
		copies[key]++
	}
	if len(part) > 0 {
		held[slices.Index(draws, slices.Max(draws))] = false
	}
	return held
}

// rowKey returns a hash of the job's seed, and of the label and the features of a training example.
func (t *Task) rowKey(example int) rng.Key {
	data := t.Train
	key := rng.New(t.Spec.Seed, "holdout by values").With(uint64(data.Y[example]))
	for feature, x := range data.X[example*data.Dim : (example+1)*data.Dim] {
		if x != 0 { // The sign of a zero must not count.
			key = key.With(uint64(feature)<<32 | uint64(math.Float32bits(x)))
		}
	}
	return key
}

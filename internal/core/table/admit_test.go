package table

import (
	"math"
	"slices"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

func pushOnes(b *Bucket, ids []int64) {
	var k optim.Step
	b.table.Prepare(&k, b.version+1, 1)
	b.Update(ids, &k, func(g []float32, _, _ int) { copy(g, slices.Repeat([]float32{1}, len(g))) }, &Scratch{})
}

func plainTable(t *testing.T) *Table {
	rule, err := optim.New[float32]("sgd", map[string]any{"lr": 1.0})
	if err != nil {
		t.Fatal(err)
	}
	return &Table{Name: "t", Dim: 1, Init: layout.Init{Kind: layout.Zeros}, Rule: rule, LR: 1, JobLR: 1, Steps: true}
}

// TestAdmission: each push gives an id without a row an independent chance, and a row takes every later gradient.
func TestAdmission(t *testing.T) {
	const n = 20_000
	table, admit, ids := plainTable(t), 0.25, make([]int64, n)
	for i := range ids {
		ids[i] = int64(i)
	}
	table.Admit = &admit
	b := NewBucket(table, 1, 1)
	for range 3 {
		pushOnes(b, ids)
	}
	weights, counts := make([]float32, n), map[float32]float64{}
	b.Read(3, ids, weights, true, nil)
	for _, w := range weights {
		counts[w]++
	}
	for weight, share := range map[float32]float64{-3: 0.25, -2: 0.75 * 0.25, -1: 0.75 * 0.75 * 0.25, 0: 0.75 * 0.75 * 0.75} {
		if math.Abs(counts[weight]/n-share) > 0.015 {
			t.Errorf("%v of %d rows have the weight %v, want a share of %v", counts[weight], n, weight, share)
		}
	}
}

// TestChangedRows: the steps of rows that never expire survive a checkpoint, also beyond 32 bits.
func TestChangedRows(t *testing.T) {
	for _, first := range []uint64{0, math.MaxUint32 - 3} {
		table := plainTable(t)
		b := NewBucket(table, 1, 1)
		b.version = first
		pushOnes(b, []int64{1, 2, 3})
		pushOnes(b, []int64{2})
		r := NewBucket(table, 1, 1).NewRestorer(b.version)
		r.Add(b.AppendSections(nil, layout.Range{}, 0)[0])
		if err := r.Finish(); err != nil {
			t.Fatal(err)
		}
		pushOnes(r.b, nil)
		pushOnes(r.b, []int64{4})
		for after, want := range map[uint64][]int64{0: {1, 2, 3, 4}, 1: {2, 4}, 3: {4}, 4: nil} {
			var got []int64
			saved := r.b.AppendSections(nil, layout.Range{}, 0)[0]
			s := Selection{After: first + after}
			rows, err := s.From([]Table{*table}, &saved)
			for row, rest, ok := s.Cut(rows); ok; row, rest, ok = s.Cut(rest) {
				got = append(got, row.ID)
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("after version %d+%d: got the ids %v and %v, want %v", first, after, got, err, want)
			}
		}
	}
}

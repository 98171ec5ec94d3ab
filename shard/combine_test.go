package shard

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/optim"
)

// What holds for every update rule holds for every aggregation, with any of them:
// the bits are those of its plain twin.
func TestAggregationsBitIdentical(t *testing.T) {
	names := aggregate.Names()
	for part := range 8 { // some 20 checks of each
		t.Run(fmt.Sprint(part), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				agg := newAggregation(t, rapid.SampledFrom(names).Draw(t, "aggregation"))
				rules := []string{"sgd", "adamw", "lamb", "sophia_g", "sam", "muon", "momo"}
				if len(agg.Spec().Slots) > 0 {
					rules = []string{"sgd", "adamw", "lamb", "muon", "momo"} // of one role and phase
				}
				checkBitIdentical(t, drawRule(t, rapid.SampledFrom(rules).Draw(t, "rule")), agg)
			})
		})
	}
}

// And for every strategy of federated jobs, whose sums are in fixed point.
func TestStrategiesBitIdentical(t *testing.T) {
	for part := range 4 {
		t.Run(fmt.Sprint(part), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				s := rapid.SampledFrom(fedopt.Strategies).Draw(t, "strategy")
				rule, err := optim.OfDelta(newRule(t, s.Rule, s.Hyper))
				if err != nil {
					t.Fatal(err)
				}
				agg, err := aggregate.New[float32](s.Aggregate, 4)
				if err != nil {
					t.Fatal(err)
				}
				checkBitIdentical(t, rule, aggregate.InFixedPoint(agg, 1e3, 0))
			})
		})
	}
}

// newAggregation makes a rule for as many ranks as it needs: 4, more, or exactly two.
func newAggregation(t *rapid.T, name string) aggregate.Rule[float32] {
	var err error
	clip := rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "clip")
	for _, ranks := range []int{4, 8, 2} {
		var agg aggregate.Rule[float32]
		if agg, err = aggregate.New[float32](aggregate.Config{Rule: name, Clip: clip}, ranks); err == nil {
			if agg.Spec().Fold == aggregate.FoldByMeta && rapid.Bool().Draw(t, "fixed") {
				return aggregate.InFixedPoint(agg, 1e3, 0)
			}
			return agg
		}
	}
	t.Fatal(err)
	return nil
}

// allWays is an aggregation with all that one may have: two passes, of which the
// second sums what the solution of the first says, a slot by rank and one that is not,
// state, draws, a scalar for Combine and a named rank. It combines nothing sensibly.
type allWays struct{ spec aggregate.Spec }

func newAllWays(named int) *allWays {
	return &allWays{aggregate.Spec{Name: "all ways", By: aggregate.ByExamples,
		Passes: []aggregate.Pass{{Sums: aggregate.Distances}, {Sums: aggregate.Own, Width: 2}},
		Named:  []aggregate.Named{{Name: "trusted", Rank: named}},
		Slots:  []aggregate.Slot{{Name: "last", ByRank: true, Summed: true}, {Name: "sum"}},
		State:  2, Coef: func(rows int) int { return rows + 1 }, Draws: true, Once: true, Combines: true}}
}

func (r *allWays) Spec() *aggregate.Spec { return &r.spec }

func (r *allWays) Solve(k *aggregate.Step) {
	d := aggregate.Triangle(k.Sums[0])
	for i := range k.Rows {
		k.Coef[i] = squash(d.At(i, len(k.Rows))) // how far from the first rank's last one
	}
	if len(k.Sums) == 1 {
		return
	}
	k.Coef[len(k.Rows)] = squash(k.Sums[1][0]) + squash(k.State[0])
	for i := range k.M {
		k.Weights[i] = (1 + k.Coef[i]) * k.Mass[i]
	}
	k.Next[0], k.Next[1] = k.Sums[1][1], k.State[1]+1
}

func (r *allWays) Sum(pass int, k *aggregate.Step, s *aggregate.Span[float32], sums []float64) {
	for i, row := range s.Rows {
		for j, x := range row {
			sums[0] += float64(k.Coef[i] * float64(x))
			sums[1] += float64(x * s.Slots[1][0][j])
		}
	}
}

func (r *allWays) Combine(k *aggregate.Step, s *aggregate.Span[float32]) {
	for j := range s.Out {
		sum := s.Draws[j] * k.Coef[len(k.Rows)]
		for i, row := range s.Rows {
			sum += float64((k.Weights[i] + k.Coef[i]) * float64(row[j]))
		}
		s.Out[j] = float32(0.01 * sum)
		if s.Slots == nil {
			continue
		}
		s.Out[j] += float32(0.1 * s.Slots[1][0][j])
		s.Next[1][0][j] = s.Out[j] + float32(0.5*s.Slots[1][0][j])
		for i, m := range k.Rows {
			s.Next[0][m.Rank][j] = float32(0.5*s.Slots[0][m.Rank][j]) + s.Rows[i][j]
		}
	}
}

func TestAllWays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		checkBitIdentical(t, drawRule(t, rapid.SampledFrom([]string{"sgd", "adamw", "lamb", "sophia_g", "sam", "muon", "momo", sumsSpec.Name}).Draw(t,
			"rule")), newAllWays(0))
	})
}

// What says what contributions weigh and cannot be true changes nothing, and the shard
// asks for the solution until it has it.
func TestWrongSolutions(t *testing.T) {
	agg, err := aggregate.New[float32](aggregate.Config{Rule: "mgda"}, 3)
	if err != nil {
		t.Fatal(err)
	}
	cfg := sgdJob(t, 3, 2)
	cfg.Closing, cfg.Agg = byReduction, agg
	s, x := newStory(t, cfg, 3), newTwin(cfg)
	var lost envelope
	s.lose = func(m envelope) bool {
		is := m.to == 1 && m.h.Kind == wire.Partial && m.h.Pass == 1
		if is {
			lost = m
			lost.payload = slices.Clone(m.payload)
		}
		return is
	}
	s.step(0)
	version := func(k int) uint64 { v, _ := s.shards[k].Versions(); return v }
	if lost.h.Count == 0 || version(0) != 1 || version(1) != 0 {
		t.Fatalf("versions %d and %d after a lost solution %+v", version(0), version(1), lost.h)
	}
	numbers := make([]float64, lost.h.Count)
	copy(numbers, []float64{0, 1}) // all weight on the first
	forge := func(change func(h *wire.Header, x []float64) []float64) {
		h := lost.h
		payload := wire.Bytes64(change(&h, slices.Clone(numbers)))
		if h.CRC == lost.h.CRC {
			h.CRC = wire.Checksum(payload)
		}
		s.send(1, h, payload)
	}
	for name, change := range map[string]func(h *wire.Header, x []float64) []float64{
		"from a shard that does not solve": func(h *wire.Header, x []float64) []float64 { h.Shard, h.Epoch = 2, testEpoch+2; return x },
		"of more contributions": func(h *wire.Header, x []float64) []float64 {
			h.Chunks, h.Count = h.Chunks+1, h.Count+1
			return append(x, 0)
		},
		"of other ranks":             func(h *wire.Header, x []float64) []float64 { h.Digest++; return x },
		"not finite":                 func(_ *wire.Header, x []float64) []float64 { x[2] = math.NaN(); return x },
		"with a wrong checksum":      func(h *wire.Header, x []float64) []float64 { h.CRC++; return x },
		"too short":                  func(h *wire.Header, x []float64) []float64 { h.Count--; return x[1:] },
		"of another step":            func(h *wire.Header, x []float64) []float64 { h.Step++; return x },
		"of another pass":            func(h *wire.Header, x []float64) []float64 { h.Pass += 2; return x },
		"of another timeline":        func(h *wire.Header, x []float64) []float64 { h.Timeline++; return x },
		"of an owner that was there": func(h *wire.Header, x []float64) []float64 { h.Epoch--; return x },
	} {
		if forge(change); version(1) != 0 {
			t.Fatalf("a solution %s was taken", name)
		}
	}
	s.lose = nil
	for range 30 {
		s.tick(100 * time.Millisecond)
	}
	x.step(s.contribute(0, 0), s.contribute(1, 0), s.contribute(2, 0))
	s.equal(x)
}

// A rank that pushes numbers to one shard and nothing to another leaves a step that no
// weights fit: the job ends and says so.
func TestHalfNull(t *testing.T) {
	agg, err := aggregate.New[float32](aggregate.Config{Rule: "mgda"}, 2)
	if err != nil {
		t.Fatal(err)
	}
	cfg := sgdJob(t, 2, 2)
	cfg.Closing, cfg.Agg = byReduction, agg
	s := newStory(t, cfg, 2)
	s.push(s.contribute(0, 0))
	whole, null := s.messages(s.contribute(1, 0)), s.messages(contribution{rank: 1, step: 0})
	for i, m := range whole {
		if m.to == 1 {
			m = null[i]
		}
		s.send(m.to, m.h, m.payload)
	}
	s.settle()
	s.heard(wire.ErrHalted, "step 0: shard 1 has gradients from different ranks than shard 0")
}

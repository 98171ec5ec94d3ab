package aggregate

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

// runningLayout has tensors of several stripes, and every kind of buffer between them.
func runningLayout(t *testing.T) *layout.Layout {
	l, err := layout.New([]layout.Tensor{
		{Name: "a", Shape: []int{2*stripeLen + 5}},
		{Name: "mean", Shape: []int{300}, Buffer: true},
		{Name: "count", Shape: []int{2}, Buffer: true, Merge: layout.Greatest},
		{Name: "b", Shape: []int{stripeLen + 77}},
		{Name: "variance", Shape: []int{9}, Buffer: true, Merge: layout.MeanNonneg},
	}, 256)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func drawVector(rng *rand.Rand, n int) []float32 {
	x := make([]float32, n)
	for i := range x {
		x[i] = float32(rng.NormFloat64() * math.Exp(4-30*rng.Float64()))
	}
	return x
}

// seen returns the values of in that an update rule reads.
func seen(l *layout.Layout, in optim.Input[float32]) []float32 {
	all := []float32{float32(in.Loss), float32(in.Examples), float32(in.Share)}
	for _, t := range l.Tensors {
		for role, g := range in.G {
			if g != nil && !t.Buffer {
				all = append(append(all, float32(role)), g[t.Offset:t.Offset+t.Len]...)
			}
		}
		if t.Buffer {
			all = append(all, in.Buffers[t.Offset:t.Offset+t.Len]...)
		}
	}
	return all
}

func TestRunningIsStep(t *testing.T) {
	l, rng := runningLayout(t), rand.New(rand.NewPCG(1, 2))
	for _, name := range []string{"mean", "fedbuff", "fednova"} {
		plain, err := New[float32](Config{Rule: name}, 50)
		if err != nil {
			t.Fatal(err)
		}
		for kind, rule := range []Rule[float32]{InFixedPoint(plain, 1e3, 1e4), InFixedPointUnbounded(plain, 1e3, 1e4), InFixedPointSummed(plain, 0, 1e3, 1e4)} {
			for _, roles := range [][]optim.Role{{optim.Delta}, {optim.Delta, optim.Control}} {
				reference := NewRunner(rule, l, RunnerOptions{Ranks: 50, Shards: 3})
				sums := NewRunner(rule, l, RunnerOptions{Ranks: 50}).NewRunning(roles...)
				for step := range 2 {
					cs := make([]Contribution[float32], 7)
					for i := range cs {
						cs[i].Meta = Meta{Rank: 49 - 3*i, Examples: float64(rng.IntN(900)), Loss: rng.Float64(), Steps: rng.Uint64N(9), Staleness: rng.Uint64N(3)}
						for _, role := range roles {
							cs[i].G[role] = drawVector(rng, l.P)
						}
					}
					var adding sync.WaitGroup
					for _, i := range rng.Perm(len(cs)) {
						adding.Go(func() {
							if err := sums.Add(2*i, &cs[i]); err != nil {
								t.Error(err)
							}
						})
					}
					adding.Wait()
					got, err1 := sums.Step()
					want, err2 := reference.Step(cs)
					if err := errors.Join(err1, err2); err != nil || !slices.Equal(seen(l, got), seen(l, want)) {
						t.Errorf("%s of kind %d with the roles %v differs in step %d (%v)", name, kind, roles, step, err)
					}
				}
			}
		}
	}
}

// A difference that is refused leaves no trace, wherever its bad value lies.
func TestAddDifference(t *testing.T) {
	l, rng := runningLayout(t), rand.New(rand.NewPCG(3, 4))
	plain, _ := New[float32](Config{}, 9)
	rule := InFixedPointUnbounded(plain, 1e3, 1e4)
	sums, start := NewRunner(rule, l, RunnerOptions{}).NewRunning(optim.Delta), drawVector(rng, l.P)
	b, mean := l.Tensors[3].Offset, l.Tensors[1].Offset
	var valid []Contribution[float32]
	for i, c := range []struct {
		at    int
		value float64
		adds  bool
	}{{0, 1, true}, {b + stripeLen + 70, 2000, false}, {stripeLen, math.NaN(), false}, {mean, 1e6, true}, {mean, math.Inf(1), false}, {0, math.Inf(-1), false}} {
		trained, m := drawVector(rng, l.P), Meta{Rank: i, Examples: float64(100 + i)}
		trained[c.at] = float32(c.value)
		if got := sums.AddDifference(i, m, trained, start); got != c.adds {
			t.Fatalf("%+v: got %v", c, got)
		}
		for _, part := range layout.Parts(l.Tensors, false) {
			for j := part.Lo; j < part.Hi; j++ {
				trained[j] -= start[j]
			}
		}
		if c.adds {
			valid = append(valid, Contribution[float32]{Meta: m, G: [optim.NumRoles][]float32{optim.Delta: trained}})
		}
	}
	got, err1 := sums.Step()
	want, err2 := NewRunner(rule, l, RunnerOptions{}).Step(valid)
	if err := errors.Join(err1, err2); err != nil || !slices.Equal(seen(l, got), seen(l, want)) {
		t.Errorf("the sums differ from those of the valid deltas (%v)", err)
	}
}

func TestRunningScale(t *testing.T) {
	l := runningLayout(t)
	plain, _ := New[float32](Config{}, 9)
	sums := NewRunner(InFixedPointUnbounded(plain, 1e3, 100), l, RunnerOptions{}).NewRunning(optim.Delta)
	c := Contribution[float32]{Meta: Meta{Examples: 90}}
	c.G[optim.Delta] = make([]float32, l.P)
	for position := range 3 {
		if err := sums.Add(position, &c); err != nil {
			t.Fatal(err)
		}
	}
	if err := sums.Check(); !errors.Is(err, ErrScale) {
		t.Errorf("270 examples in a room of 100: %v", err)
	}
	sums.Reset()
	c.G[optim.Delta][stripeLen] = 1010
	if err := sums.Add(0, &c); !errors.Is(err, ErrScale) {
		t.Errorf("an element above the usual size: %v", err)
	}
	for name, want := range map[string]bool{"mean": true, "median": false, "norm_clipping": false, "qffl": false} {
		rule, err := New[float32](Config{Rule: name}, 9)
		if err != nil || CanAdd(InFixedPoint(rule, 1e3, 100)) != want {
			t.Errorf("%s: want CanAdd to be %v (%v)", name, want, err)
		}
	}
}

package client

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// modelOf returns the values that a script's model gets from work.
func modelOf(w *Work) []float32 {
	if w.Packed.IsPacked() {
		return w.Packed.Values(nil, layout.Range{Hi: nativeParams})
	}
	return inModelTypes(slices.Clone(w.Params))
}

func inModelTypes(x []float32) []float32 {
	for i := range x {
		if isBFloat16(i) {
			x[i] = float32(plainBFloat16(float64(x[i])))
		}
	}
	return x
}

// inBuffer returns a contribution whose gradient is in a buffer of format f.
func inBuffer(s *Session, f *packed.Format, rank int, grad []float32) Contribution {
	x := s.pushes.buffers.hold(nil, f, rank, optim.Grad).vector()
	x.Write(0, grad)
	return Contribution{Grad: x.Float32s(), Packed: x}
}

// Each version and each gradient draws its format, while messages are lost and ranks move in the middle of steps.
func TestPackingChangesNoBit(t *testing.T) {
	const steps = 6
	packedWork := 0
	result := func(seed uint64, disturbed bool) (model []float32) {
		draw := rand.New(rand.NewPCG(seed, 0))
		r := newNativeRig(t, "00001111", draw.IntN(2) == 0, func(s *job.Spec) {
			s.Chunk, s.Optimizer.Clip.Norm = []int{4, 8, 32}[draw.IntN(3)], float64(100*draw.IntN(2))
			if draw.IntN(3) > 0 {
				s.Bundle, s.BundleParts = 4, 1+draw.IntN(2)
			}
		})
		format := func(s *Session) *packed.Format {
			if disturbed && draw.IntN(4) > 0 {
				return s.plan.Packing
			}
			return nil
		}
		r.tamper = func(m *wire.Message) bool { return !disturbed || m.Kind != wire.Push || draw.IntN(40) > 0 }
		for range 200 {
			r.train(steps+1, func(s *Session, w *Work, rank int) Contribution {
				if w.Step == steps {
					model = modelOf(w)
				}
				if w.Packed.IsPacked() {
					packedWork++
				}
				grad := nativeGradient(rank)
				for i, x := range modelOf(w) {
					grad[i] += x / 3
				}
				s.pulls.format = format(s)
				return inBuffer(s, format(s), rank, inModelTypes(grad))
			})
			if model != nil {
				return model
			}
			if draw.IntN(2) == 0 {
				r.deal([]string{"00000000", "00001122", "01201201", "00011112"}[draw.IntN(4)])
			}
			r.tick()
		}
		t.Fatalf("seed %d: the job stands: %s", seed, r.sessions[0].Debug())
		return nil
	}
	for seed := range uint64(40) {
		if got, want := result(seed, true), result(seed, false); !slices.Equal(got, want) {
			t.Errorf("seed %d:\n got %v\nwant %v", seed, got, want)
		}
	}
	if packedWork == 0 {
		t.Error("no work had packed parameters")
	}
}

// A shard compares the checksums of a gradient that it gets twice, so they must not depend on the format.
func TestPackingChangesNoPush(t *testing.T) {
	pushes := func(owners string, packs bool, last float32) (all []wire.Header) {
		r := newNativeRig(t, owners, false, func(s *job.Spec) { s.Bundle = 2 })
		r.tamper = func(m *wire.Message) bool {
			if m.Kind == wire.Push {
				all = append(all, m.Header)
			}
			return true
		}
		r.train(1, func(s *Session, _ *Work, rank int) Contribution {
			grad := nativeGradient(rank)
			if rank == 1 {
				grad[nativeParams-1] = last
			}
			if packs {
				return inBuffer(s, s.plan.Packing, rank, grad)
			}
			return Contribution{Grad: grad}
		})
		return all
	}
	for _, owners := range []string{"00", "01"} {
		for _, last := range []float32{1, float32(math.Inf(1))} {
			if got, want := pushes(owners, true, last), pushes(owners, false, last); len(want) == 0 || !slices.Equal(got, want) {
				t.Errorf("the workers %s, with a value of %v:\n got %v\nwant %v", owners, last, got, want)
			}
		}
	}
}

func TestPackedGradientOfAnotherPlanIsRefused(t *testing.T) {
	r := newNativeRig(t, "0", false, func(*job.Spec) {})
	s := r.sessions[0]
	r.take(s)
	other := packed.NewFormat(s.plan.Layout, func(layout.Range) bool { return true })
	if err := r.push(s, inBuffer(s, other, 0, nativeGradient(0))); !errors.Is(err, wire.ErrBadShape) {
		t.Errorf("got %v", err)
	}
}

func TestModelOverwritesOnlyAGradientThatNoShardReads(t *testing.T) {
	for name, c := range map[string]struct {
		saved            uint64
		failover, reuses bool
	}{
		"a saved step":       {saved: 8, reuses: true},
		"an open step":       {saved: 7},
		"a replaced primary": {saved: 8, failover: true},
	} {
		b := buffers{params: 4, alloc: func(n int) Buffer { return Buffer{Data: make([]float32, n)} }}
		b.hold(new(seat), nil, 1, optim.Grad)
		grad := b.hold(nil, nil, 0, optim.Grad)
		b.push(&Contribution{Step: 7, Grad: grad.Data})
		if c.failover {
			b.retire()
		}
		if got := b.forModel(nil, nil, c.saved); (got == grad) != c.reuses || got.owner != nil || !got.retired {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestOnlyJobsWithOnePlainGradientPack(t *testing.T) {
	for name, change := range map[string]func(*job.Spec){
		"float32 pulls":  func(s *job.Spec) { s.Encoding.Pull = job.F32 },
		"float32 pushes": func(s *job.Spec) { s.Encoding.Push = job.F32 },
		"on_bad null":    func(s *job.Spec) { s.OnBad = "null" },
		"asynchronous":   func(s *job.Spec) { s.Staleness = -1 },
		"two phases":     func(s *job.Spec) { s.Optimizer.Rule = "extragradient" },
	} {
		if newNativeRig(t, "0", false, change).sessions[0].plan.Packing != nil {
			t.Errorf("%s: the job packs", name)
		}
	}
}

// BenchmarkBundleMean averages the gradients of eight ranks with 4 M bfloat16 parameters.
func BenchmarkBundleMean(b *testing.B) {
	s := job.Default()
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{4 << 20}}}}
	s.Data, s.Encoding = job.Data{Name: "none"}, job.Encoding{Push: job.Native, Pull: job.Native}
	s.Workers, s.Ranks, s.Bundle = 1, 8, 8
	rec := job.NewRecord(s, nil)
	rec.BFloat16 = []int{0}
	pipe, err := plan.Compile(rec)
	if err != nil {
		b.Fatal(err)
	}
	p := pipe.Worker()
	for name, f := range map[string]*packed.Format{"float32": nil, "packed": p.Packing} {
		t := chunkTask{kind: averaging{}, plan: p, payloads: make([]encodedChunk, 1)}
		for rank := range s.Ranks {
			x := f.Over(slices.Repeat([]float32{1}, f.Words(p.Layout.P)))
			t.members = append(t.members, &contribution{Contribution: Contribution{Rank: rank, Examples: 1}, tensors: []packed.Vector{x}})
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				for t.chunk = range p.Layout.Chunks() {
					t.screened, t.payloads[0].bytes = nil, t.payloads[0].bytes[:0]
					t.run()
				}
			}
		})
	}
}

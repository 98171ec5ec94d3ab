package client

import (
	"math"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// The model of these tests has 96 parameters, of which those from 43 to 47 are float32.
const nativeParams = 96

func isBFloat16(i int) bool { return i < 43 || i > 47 }

// plainBFloat16 rounds x to 8 significant bits, with ties to even.
func plainBFloat16(x float64) float64 {
	fraction, exponent := math.Frexp(x)
	return math.Ldexp(math.RoundToEven(256*fraction), exponent-8)
}

// nativeGradient returns values that bfloat16 holds, and whose means are exact in float32.
func nativeGradient(rank int) []float32 {
	g := make([]float32, nativeParams)
	for i := range g {
		g[i] = float32(rng.New(uint64(rank), "gradient").IntN(uint64(i), 256))
	}
	return g
}

// nativeRig runs SGD at a rate of 1 from zero, so version 1 is the negative mean gradient.
type nativeRig struct {
	*rig
	pushed map[wire.Encoding]int // the values that were pushed
	pulled map[wire.Encoding]int // the values of version 1 that the first worker has received
}

// newNativeRig starts a job in which owners has the number of each rank's worker.
func newNativeRig(t *testing.T, owners string, broadcast bool, change func(*job.Spec)) *nativeRig {
	s := job.Default()
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "a", Shape: []int{43}}, {Name: "norm", Shape: []int{5}}, {Name: "b", Shape: []int{48}}}}
	s.Data = job.Data{Name: "none"}
	s.Chunk, s.Shards, s.Workers, s.Ranks = 8, 2, 1, len(owners)
	s.Optimizer.Rule, s.Optimizer.Hyper, s.Optimizer.Schedule = "sgd", map[string]any{"lr": 1.0}, optim.ScheduleSpec{}
	s.Encoding = job.Encoding{Push: job.Native, Pull: job.Native}
	change(s)
	rec := job.NewRecord(s, nil)
	rec.BFloat16 = []int{0, 2}
	r := &nativeRig{newRigOf(t, rec, 3), map[wire.Encoding]int{}, map[wire.Encoding]int{}}
	r.pipe.Broadcast = broadcast
	for _, ses := range r.sessions {
		ses.plan.Broadcast = broadcast
	}
	r.tamper = func(m *wire.Message) bool {
		if m.Kind == wire.Push {
			r.pushed[m.Encoding] += int(m.Count)
		}
		return true
	}
	r.intercept = func(to *Session, m *wire.Message) bool {
		if m.Kind == wire.Params && m.Step == 1 && to == r.sessions[0] {
			r.pulled[m.Encoding] += int(m.Count)
		}
		r.send(to.Handle(to.pulls.dest.decode(m), r.now))
		return false
	}
	r.deal(owners)
	r.begin(r.pipe.Shards, 0)
	return r
}

func (r *nativeRig) deal(owners string) {
	d := ledger.Decision{Kind: ledger.View, View: r.led.View + 1}
	for _, owner := range owners {
		d.Ranks = append(d.Ranks, ledger.Member{Worker: "w" + string(owner), Incarnation: 1})
	}
	r.decide(d)
}

// step takes the first step without any timer, and returns the parameters that the first worker then computes on.
func (r *nativeRig) step(gradient func(rank int) []float32) []float32 {
	r.t.Helper()
	r.train(1, func(_ *Session, _ *Work, rank int) Contribution { return Contribution{Grad: gradient(rank)} })
	work, ok := r.take(r.sessions[0])
	if !ok || work.Step != 1 {
		r.t.Fatalf("the step has not ended: %s", r.sessions[0].Debug())
	}
	return slices.Clone(work.Params)
}

// plainStep returns version 1 for eight ranks in bundles of the given size.
func plainStep(bundle int) []float32 {
	params := make([]float32, nativeParams)
	for i := range params {
		for first := 0; first < 8; first += bundle {
			mean := 0.0
			for rank := first; rank < first+bundle; rank++ {
				mean += float64(nativeGradient(rank)[i]) / float64(bundle)
			}
			if isBFloat16(i) {
				mean = plainBFloat16(mean)
			}
			params[i] -= float32(mean * float64(bundle) / 8)
		}
	}
	return params
}

func TestNativeRoundsOnlyTheMeansOfBundles(t *testing.T) {
	for _, size := range []struct{ bundle, parts int }{{1, 1}, {4, 1}, {4, 2}, {4, 4}} {
		for _, owners := range []string{"00000000", "00001122", "01201201", "00011112"} {
			for _, chunk := range []int{8, 32, 128} {
				r := newNativeRig(t, owners, chunk == 8, func(s *job.Spec) { s.Bundle, s.BundleParts, s.Chunk = size.bundle, size.parts, chunk })
				r.sessions[0].PullFloat32()
				if got, want := r.step(nativeGradient), plainStep(size.bundle); !slices.Equal(got, want) {
					t.Errorf("%+v on %s with chunks of %d:\n got %v\nwant %v", size, owners, chunk, got, want)
				}
			}
		}
	}
}

func TestAggregateIsRoundedInEveryChunkBeforeClipping(t *testing.T) {
	for _, bundle := range []int{1, 4} {
		want, norm := plainStep(bundle), 0.0
		for i, x := range want {
			if isBFloat16(i) {
				want[i] = float32(plainBFloat16(float64(x)))
			}
			norm = math.Hypot(norm, float64(want[i]))
		}
		for _, chunk := range []int{8, 32, 128} {
			step := func(clip float64) []float32 {
				r := newNativeRig(t, "00001122", false, func(s *job.Spec) {
					s.Bundle, s.Chunk, s.Optimizer.Clip.Norm, s.RoundAggregate = bundle, chunk, clip, true
				})
				r.sessions[0].PullFloat32()
				return r.step(nativeGradient)
			}
			if got := step(0); !slices.Equal(got, want) {
				t.Errorf("bundles of %d with chunks of %d:\n got %v\nwant %v", bundle, chunk, got, want)
			}
			isThird := func(got, want float32) bool { return math.Abs(float64(3*got/want)-1) < 1e-6 }
			if got := step(norm / 3); !slices.EqualFunc(got, want, isThird) {
				t.Errorf("bundles of %d with chunks of %d, clipped:\n got %v\nwant a third of %v", bundle, chunk, got, want)
			}
		}
	}
}

func TestNarrowChunksTravelAsBFloat16(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		r := newNativeRig(t, "00001122", broadcast, func(s *job.Spec) { s.Bundle, s.BundleParts = 4, 2 })
		got := r.step(nativeGradient)
		for i, want := range plainStep(4) {
			if i/8 != 5 { // Chunk 5 is mixed.
				want = float32(plainBFloat16(float64(want)))
			}
			if got[i] != want {
				t.Errorf("parameter %d is %v, want %v", i, got[i], want)
			}
		}
		if p := r.pushed; p[wire.BundleMeanBF16] != 88 || p[wire.BundleMean] != 8 || p[wire.PartMean] != 2*96 || p[wire.BF16]+p[wire.F32] > 0 {
			t.Errorf("pushed %v", p)
		}
		if r.pulled[wire.BF16] != 88 || r.pulled[wire.F32] != 8 {
			t.Errorf("pulled %v", r.pulled)
		}
	})
}

func TestRankKeepsDigitsThatBFloat16Lacks(t *testing.T) {
	r := newNativeRig(t, "0", false, func(s *job.Spec) { s.Encoding.Pull = job.F32 })
	grad := nativeGradient(0)
	grad[95] = 1.001
	if got := r.step(func(int) []float32 { return grad }); got[95] != -grad[95] || r.pushed[wire.BF16] != 80 || r.pushed[wire.F32] != 16 {
		t.Errorf("the last parameter is %v after the pushes %v", got[95], r.pushed)
	}
}

// The last rank carries the mean of its bundle, and then that of its part, while the first mean is still being taken.
func TestCarrierForgetsTheMeanOfADividedBundle(t *testing.T) {
	for _, finished := range []bool{false, true} {
		r := newNativeRig(t, "00001111", false, func(s *job.Spec) { s.Bundle, s.BundleParts, s.Encoding.Pull = 4, 2, job.F32 })
		s := r.sessions[1]
		var tasks []*chunkTask
		s.pushes.offloadTasks(func(task *chunkTask) { tasks = append(tasks, task) })
		finish := func() {
			for _, task := range slices.Backward(tasks) {
				task.run()
				s.pushes.finishTask(task)
			}
			tasks = nil
		}
		r.train(1, func(_ *Session, _ *Work, rank int) Contribution { return Contribution{Grad: nativeGradient(rank)} })
		if finished {
			finish()
		}
		for r.deal("00002211"); len(tasks) > 0; r.settle() {
			finish()
			r.send(s.Advance(r.now))
		}
		if got, want := r.step(nativeGradient), plainStep(4); !slices.Equal(got, want) {
			t.Errorf("got %v\nwant %v", got, want)
		}
	}
}

func TestPartsHaveOneResultOnAnyWorkers(t *testing.T) {
	result := func(owners string, parts int) []float32 {
		r := newNativeRig(t, owners, false, func(s *job.Spec) { s.Bundle, s.BundleParts, s.Encoding = 9, parts, job.Default().Encoding })
		return r.step(nativeGradient)
	}
	want := result("000000000", 3)
	for _, owners := range []string{"000111222", "000000111", "000112222", "012012012"} {
		if !slices.Equal(result(owners, 3), want) {
			t.Errorf("the workers %s give other bits than one worker", owners)
		}
	}
	if slices.Equal(result("000000000", 1), want) {
		t.Error("the parts change no bit, so this test shows nothing")
	}
}

func TestConnectionsDecodeBFloat16(t *testing.T) {
	r := newNativeRig(t, "0", false, func(*job.Spec) {})
	decoded := 0
	r.intercept = func(to *Session, m *wire.Message) bool {
		handled := to.pulls.dest.decode(m)
		if handled != m {
			decoded++
			clear(m.Tail) // The session must not need the payload.
		}
		r.send(to.Handle(handled, r.now))
		return false
	}
	if got := r.step(nativeGradient); got[1] != -nativeGradient(0)[1] || decoded < 11 || r.sessions[0].pulls.dest.reading > 0 {
		t.Errorf("%d chunks were decoded early, and the parameters are %v", decoded, got)
	}
}

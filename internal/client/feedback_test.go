package client

import (
	"math"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/base/rng"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// feeder is a session that serves rank 0 of a model with a buffer in it.
func feeder(t *testing.T, e wire.Encoding, steps, cutEvery uint64) *Session {
	t.Helper()
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{700}}, {Name: "mean", Shape: []int{5}, Buffer: true}, {Name: "b", Shape: []int{95}}}, 300)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSession(SessionConfig{Job: "j", Worker: "w"})
	s.plan = &plan.Worker{Terms: protocol.Terms{Layout: l, Shards: 1, Ranks: 1, Steps: steps, CutEvery: cutEvery, Push: e, Seed: 3}, Keep: 0.05}
	s.ranges = l.Shards(1)
	return s
}

// What was pushed and what is still held back add up to all gradients, up to rounding,
// after every step. Buffers travel as they are.
func TestFeedbackLosesNothing(t *testing.T) {
	for _, e := range []wire.Encoding{wire.TopK, wire.Sign} {
		s := feeder(t, e, 60, 10)
		l := s.plan.Layout
		sum, arrived := make([]float64, l.P), make([]float64, l.P)
		r := &rankState{set: &s.ranks, rank: 0, known: true}
		for step := range s.plan.Steps {
			r.next = step
			if !s.encoder.prepareResidual(r) {
				t.Fatalf("%v, step %d: what was held back is not known", e, step)
			}
			k := rng.New(1, "gradient").With(step)
			g := make([]float32, l.P)
			for i := range g {
				g[i] = float32(k.Normal(uint64(i)))
				sum[i] += float64(g[i])
			}
			c := &contribution{Contribution: Contribution{Step: step, Grad: g}, roles: []optim.Role{optim.Grad}, tensors: []packed.Vector{packed.Plain(g)}, state: make([]chunkState, l.Chunks())}
			s.encoder.encodeWithFeedback(c)
			if wants := (step+1)%10 == 0; len(c.roles) == 2 != wants {
				t.Fatalf("%v, step %d: roles %v", e, step, c.roles)
			}
			for ci := range l.Chunks() {
				part := l.Chunk(ci)
				x := make([]float32, part.Len())
				protocol.DecodePush(x, l, ci, e, s.encoder.encoded(c, 0, ci).bytes, 0)
				for i, v := range x {
					arrived[part.Lo+i] += float64(v)
				}
				s.encoder.recycle(c, ci)
			}
			for i := range sum {
				if off := math.Abs(sum[i] - arrived[i] - float64(s.encoder.feedback[0].e[i])); off > 1e-4 {
					t.Fatalf("%v, step %d: of parameter %d %v is missing", e, step, i, off)
				}
			}
			for i := 700; i < 705; i++ {
				if s.encoder.feedback[0].e[i] != 0 {
					t.Fatalf("%v: %v of buffer element %d is held back", e, s.encoder.feedback[0].e[i], i)
				}
			}
		}
	}
}

// What is held back is fetched where the job went back to a cut, begins at 0 where
// nobody can know it, and is then counted as lost, once.
func TestFeedbackAfterALoss(t *testing.T) {
	s := feeder(t, wire.TopK, 100, 10)
	s.plan.Window = 2
	push := func(step uint64) uint64 {
		c := &contribution{Contribution: Contribution{Step: step, Grad: make([]float32, s.plan.Layout.P)}, roles: []optim.Role{optim.Grad}, tensors: make([]packed.Vector, 1), state: make([]chunkState, s.plan.Layout.Chunks())}
		s.encoder.encodeWithFeedback(c)
		return c.resets
	}
	r := &rankState{rank: 0, known: true, next: 7}
	s.ranks.served[0] = r
	if !s.encoder.prepareResidual(r) || push(7) != 1 {
		t.Fatal("who takes a rank over in the middle does not begin at 0, and say so")
	}
	if r.next = 8; !s.encoder.prepareResidual(r) || push(8) != 0 {
		t.Fatal("a loss is counted twice")
	}

	s.led.Base.Timeline, s.led.Base.Step = 1, 20
	r.next = 20
	answer := func(ci int, code wire.Code) {
		part := s.plan.Layout.Chunk(ci)
		x := make([]float32, part.Len())
		for i := range x {
			x[i] = float32(part.Lo + i)
		}
		h := wire.Header{Kind: wire.Params, Role: role.Residual, Chunk: uint32(ci), Step: 20, Count: uint32(len(x)), CRC: wire.Checksum(wire.Bytes32(x))}
		if h.Code = code; code != wire.OK {
			h.Kind = wire.Ack
			s.handleAck(wire.NewMessage(h, nil, nil))
			return
		}
		s.handleParams(wire.NewMessage(h, wire.Bytes32(x), nil))
	}
	for _, gone := range []bool{false, true} {
		clear(s.encoder.feedback)
		s.outs = nil
		s.pullChunks()
		if len(s.outs) != 2 || s.encoder.prepareResidual(r) { // as many as the window allows
			t.Fatalf("asked %d times", len(s.outs))
		}
		answer(1, wire.OK)
		s.pullChunks()
		answer(0, wire.OK)
		if s.encoder.prepareResidual(r) || len(s.outs) != 3 {
			t.Fatalf("a part is missing, and %d were asked for", len(s.outs))
		}
		if gone {
			answer(2, wire.ErrGone)
		} else {
			answer(2, wire.OK)
		}
		if !s.encoder.prepareResidual(r) {
			t.Fatal("still not known")
		}
		if got := s.encoder.feedback[0].e[299]; gone != (got == 0) {
			t.Errorf("gone: %v, element 299 is %v", gone, got)
		}
		if resets := push(20); (resets == 1) != gone {
			t.Errorf("gone: %v, counted %d", gone, resets)
		}
	}
}

package client

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
	"tributary/optim"
)

// withBackups begins timeline 1 with this worker on rank 0. Shard k runs on server k, and its backup on the next one.
func withBackups(t *testing.T, change func(*plan.Worker)) *script {
	x := newScript(t, change)
	x.tick(0)
	x.hear(wire.Header{Kind: wire.Welcome, Worker: "me", Seq: 77, Incarnation: 5}, nil)
	for x.n < 12 { // An epoch is the number of a decision.
		x.view(0)
	}
	s := []ledger.Server{{Node: "a", Process: 1}, {Node: "b", Process: 1}, {Node: "c", Process: 1}}
	x.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{10, 11, 12}, Placement: ledger.PlaceWithBackups(s, []ledger.Server{s[1], s[2], s[0]})})
	x.here(0)
	return x
}

// failOver decides that a server has failed, and returns the new epoch of its shard.
func (x *script) failOver(node string) uint64 {
	x.out = nil
	x.decide(*x.s.led.FailoverOf(ledger.Failure{Node: node, Cause: ledger.Silent}, func(_ int, on ledger.Server) bool { return on.Node == node }))
	return x.n
}

// After a failover the session pulls the promoted shard's missing chunks again, before any timer expires.
func TestFailoverRepeatsPulls(t *testing.T) {
	x := withBackups(t, nil)
	x.give(0, 0, 1, 2, 3, 4)
	epoch := x.failOver("b")
	pulls := x.said(wire.Pull)
	if !slices.Equal(chunksOf(pulls), []uint32{5, 6}) || pulls[0].Epoch != epoch || pulls[0].Probe != 0 {
		t.Errorf("the session pulls %+v", pulls)
	}
}

// After a failover the session asks what has arrived, sends the rest from the same memory, and never writes to that
// memory again.
func TestFailoverRepeatsPushes(t *testing.T) {
	x := withBackups(t, nil)
	dropped := 0
	x.s.pushes.buffers.alloc, x.s.pushes.buffers.drop = func(n int) Buffer { return Buffer{Data: make([]float32, n)} }, func(Buffer) { dropped++ }
	x.give(0, all()...)
	x.take()
	first := x.s.Buffer(0, optim.Grad).Data
	if _, err := x.s.Push(Contribution{Grad: first}, x.now); err != nil {
		t.Fatal(err)
	}
	epoch := x.failOver("b")
	asks := slices.DeleteFunc(x.said(wire.AskPush), func(h wire.Header) bool { return h.Shard != 1 })
	if len(asks) != 1 || asks[0].Epoch != epoch {
		t.Fatalf("the session asks %+v", asks)
	}
	x.hear(wire.Header{Kind: wire.Arrived, Timeline: 1, Shard: 1, Epoch: epoch, Seq: asks[0].Seq}, []byte{1, 0})
	if got := chunksOf(x.said(wire.Push)); !slices.Equal(got, []uint32{5}) || dropped != 0 {
		t.Errorf("the session pushes chunks %v again, and has dropped %d buffers", got, dropped)
	}
	for _, c := range all() {
		payload, k := make([]byte, 16), x.shardOf(c)
		x.hear(wire.Header{Kind: wire.Params, Timeline: 1, Shard: uint32(k), Epoch: x.s.led.Epochs[k], Chunk: c, Step: 1, Count: 4, CRC: wire.Checksum(payload)}, payload)
	}
	x.take()
	if next := x.s.Buffer(0, optim.Grad).Data; &next[0] == &first[0] || dropped != 1 {
		t.Errorf("the next step reuses memory that the old primary may read; %d buffers were dropped", dropped)
	}
}

// A worker that has missed the decision asks for it when it hears the promoted backup.
func TestFailoverMissed(t *testing.T) {
	x := withBackups(t, nil)
	x.said(wire.AskNews)
	x.hear(wire.Header{Kind: wire.Params, Timeline: 1, Shard: 1, Epoch: x.n + 1}, nil)
	if len(x.said(wire.AskNews)) != 1 {
		t.Error("the session does not ask for decisions")
	}
}

// A learner repeats its open requests to the promoted shard.
func TestFailoverOfLearner(t *testing.T) {
	x := withBackups(t, func(p *plan.Worker) { p.Closing.Fragments, p.Phases, p.Stride = 2, 2, 2 })
	x.tick(0)
	x.failOver("a")
	if got := chunksOf(x.said(wire.AskCommit)); !slices.Equal(got, []uint32{0}) {
		t.Errorf("the learner asks for chunks %v again", got)
	}
}

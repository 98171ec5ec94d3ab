package shard

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// Two processes of one server can both coordinate for a while. The second one may move a promise only after it has made
// a decision, because the first one may be deciding a stop on the basis of that promise.
func TestPromiseToAnotherCoordinator(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery = 0
	s := newStory(t, cfg, 1)
	ask := func(nonce, own, n, step uint64) (promised uint64) {
		s.coord = nil
		s.send(0, wire.Header{Kind: wire.Hold, Job: testJob, Timeline: 1, Seq: n, Step: step, Known: s.n, Run: nonce, At: own}, nil)
		s.settle()
		for _, o := range s.coord {
			if o.H.Kind == wire.Held {
				promised = o.H.Step
			}
		}
		return promised
	}
	if got := ask(7, 0, 1, 2); got != 2 {
		t.Fatalf("promised step %d to the first coordinator, want 2", got)
	}
	if got := ask(8, s.n, 2, 3); got != 2 {
		t.Errorf("the second coordinator moved the promise to step %d without a new decision", got)
	}
	s.decide(ledger.Decision{Kind: ledger.Lead, Leader: "ps-1"})
	if got := ask(8, s.n, 4, 3); got != 3 {
		t.Errorf("promised step %d after the second coordinator's decision, want 3", got)
	}
	// The promise for a stop in place can overtake the decision of the stop that it follows.
	s.decide(ledger.Decision{Kind: ledger.Stop, Timeline: 1, Step: 4})
	if got := ask(8, s.n, 1, 9); got != 3 {
		t.Errorf("after a stop at step 4 the promise is for step %d, want 3", got)
	}
}

// A coordinator may reach, by its own count, the number with which a shard has answered two different questions.
func TestWithdrawalWithTheNumberOfAConflict(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery = 0
	s := newStory(t, cfg, 1)
	s.ask(1, 0, 1, s.n)
	s.ask(1, protocol.Latest, 1, s.n)
	s.ask(2, protocol.Latest, 1, s.n)
	s.step(0)
	if v := s.version(); v != 1 {
		t.Errorf("at step %d after the promise was withdrawn, want 1", v)
	}
}

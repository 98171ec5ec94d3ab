package client

import (
	"errors"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// site returns a registered client that has pushed its first round as far as its window allows.
func site(t *testing.T) *script {
	t.Helper()
	x := newScript(t, func(p *plan.Worker) { p.Ranks, p.Clients, p.Streaming, p.Shrink = 1, 2, false, true }).member()
	x.s.Register(0, x.now)
	x.decide(ledger.Decision{Kind: ledger.Register, Registers: []ledger.Registration{{Number: 0, Name: "me"}}})
	x.open(0, 0)
	x.give(0, all()...)
	x.take()
	x.push(0, 0)
	return x
}

// A shard drops the chunks of an aborted attempt, so their late acknowledgements say nothing about the next attempt.
func TestAckOfAbortedAttemptIsIgnored(t *testing.T) {
	x := site(t)
	stage := func(h wire.Header) {
		x.fromShard(int(h.Shard), wire.Header{Kind: wire.Ack, View: h.View, Chunk: h.Chunk, Role: h.Role, Level: wire.LevelStaged}, nil)
	}
	for _, h := range x.said(wire.Push) {
		stage(h)
	}
	unanswered := x.said(wire.Push)
	if len(unanswered) == 0 {
		t.Fatal("the first window held all chunks")
	}
	x.decide(ledger.Decision{Kind: ledger.Abort})
	x.open(0, 0)
	x.take()
	x.push(0, 0)
	sent := x.said(wire.Push)
	for _, h := range slices.Concat(unanswered, sent) {
		stage(h)
	}
	if got := chunksOf(append(sent, x.said(wire.Push)...)); !slices.Equal(got, all()) {
		t.Errorf("the second attempt sends the chunks %v, want all", got)
	}
}

// A client that has missed decisions may ask for a model whose evaluation has ended. If it asked again at each refusal,
// requests and refusals would multiply.
func TestRefusedEvaluationIsNotPulledAgainAtOnce(t *testing.T) {
	x := site(t)
	x.decide(ledger.Decision{Kind: ledger.Close, Ranks: []ledger.Member{{Worker: "me", Incarnation: 5}}, Evaluators: []int{0}})
	pulls := slices.DeleteFunc(x.said(wire.Pull), func(h wire.Header) bool { return h.Step != 1 })
	if len(pulls) == 0 {
		t.Fatal("the client does not pull the model that it has to evaluate")
	}
	for _, h := range pulls {
		x.fromShard(int(h.Shard), wire.Header{Kind: wire.Ack, Step: h.Step, Chunk: h.Chunk, Seq: h.Seq, Code: wire.ErrGone}, nil)
	}
	if again := x.said(wire.Pull); len(again) > 0 {
		t.Errorf("%d refusals cause %d new pulls", len(pulls), len(again))
	}
}

// A deposed coordinator may lack the decision that has registered the client.
func TestOnlyCurrentCoordinatorRefusesSite(t *testing.T) {
	decisions := site(t).n
	for sender, c := range map[string]struct {
		known uint64
		want  error
	}{
		"a deposed coordinator":   {2, nil},
		"the current coordinator": {decisions, wire.ErrForbidden},
		"an older release":        {0, wire.ErrForbidden},
	} {
		x := site(t)
		x.hear(wire.Header{Kind: wire.Welcome, Worker: "me", Seq: 77, Code: wire.ErrForbidden, Known: c.known}, nil)
		if err := x.s.Err(); !errors.Is(err, c.want) {
			t.Errorf("a refusal from %s gives the error %v, want %v", sender, err, c.want)
		}
	}
}

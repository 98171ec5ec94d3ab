package client

import (
	"bytes"
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/layout"
)

// A state travels when it changes, and else only its length and checksums.
func TestStateAsBefore(t *testing.T) {
	s, r := sessionWith(&plan.Worker{Terms: protocol.Terms{Ranks: 1, Shards: 1}}), &rankState{}
	s.ranges = make([]layout.Range, 1)
	s.led.Epochs = []uint64{1}
	for step, x := range []struct{ state, payload string }{{"one", "one"}, {"one", ""}, {"one", ""}, {"two", "two"}, {"", ""}, {"two", "two"}} {
		s.ranks.pushState(r, &contribution{Contribution: Contribution{Step: uint64(step), State: []byte(x.state)}})
		if o := s.outs[step]; string(o.Tail) != x.payload || int(o.H.Count) != len(x.state)-len(x.payload) {
			t.Errorf("step %d: %q with the count %d", step, o.Tail, o.H.Count)
		}
	}
}

// withStates returns a worker that has taken step 0 of rank 0, on servers with the given abilities.
func withStates(t *testing.T) *script {
	t.Helper()
	x := newScript(t, func(p *plan.Worker) {
		p.RankState = true
		p.States = protocol.StateBudget{Total: 8 << 20, Room: 6 << 20, Copies: 3}
	})
	x.tick(0)
	x.hear(wire.Header{Kind: wire.Welcome, Worker: "me", Seq: 77, Incarnation: 5}, nil)
	x.view(0)
	x.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{10, 11, 12}})
	x.here(0)
	x.give(0, all()...)
	x.take()
	return x
}

func (x *script) pushState(head, body []byte) error {
	outs, err := x.s.Push(Contribution{Grad: make([]float32, x.plan.Layout.P), State: head, StateBody: body}, x.now)
	x.out = append(x.out, outs...)
	return err
}

func TestStateOverTheBudgetHaltsTheJob(t *testing.T) {
	x := withStates(t)
	err := x.pushState(make([]byte, 1<<20), make([]byte, 2<<20))
	const want = "rank 0, step 0: its state of 3.0 MiB is too large: one server keeps up to 3 states"
	if !errors.Is(err, ErrHalted) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "raise memory_budget to 10MiB") {
		t.Errorf("got %v", err)
	}
	if reports := x.said(wire.Bad); len(reports) != 1 || !strings.Contains(reports[0].Text, want) || len(x.said(wire.OfferState))+len(x.said(wire.Push)) > 0 {
		t.Errorf("reports: %+v", reports)
	}
}

func TestStateThatChangesInFlight(t *testing.T) {
	x, body := withStates(t), []byte("body")
	if err := x.pushState(nil, body); err != nil {
		t.Fatal(err)
	}
	mismatch := wire.Header{Kind: wire.Ack, Step: 1, Code: wire.ErrBadCRC}
	if x.fromShard(0, mismatch, nil); x.s.Err() != nil {
		t.Fatalf("the state is intact, and the session ends: %v", x.s.Err())
	}
	body[0]++
	if x.fromShard(0, mismatch, nil); x.s.Err() == nil || !strings.Contains(x.s.Err().Error(), "its state changed while it was sent") {
		t.Errorf("got %v", x.s.Err())
	}
}

func (x *script) load(part wire.StatePart) {
	x.out = append(x.out, x.s.loadState(stateKey{0, 3, part}, x.now)...)
}

func (x *script) offerState(ref pieces.Ref) {
	h := wire.Header{Kind: wire.State, Step: 3, Code: wire.ErrTooLarge}
	wire.Offer(ref).Put(&h)
	x.fromShard(0, h, nil)
}

// answerPiece answers a request as a shard that holds v.
func (x *script) answerPiece(request wire.Header, v pieces.Value) {
	q, _ := wire.PieceRequestOf(&request)
	h := wire.Header{Kind: wire.StatePiece, Step: 3}
	reply, ok := v.Answer(q)
	if reply.Ref = q.Ref; !ok {
		h.Code = wire.ErrGone
	}
	wire.PieceReply(reply).Put(&h)
	x.fromShard(0, h, reply.Data)
}

func TestOfferOverTheBudgetIsNotFetched(t *testing.T) {
	x := withStates(t)
	x.load(wire.StateHead)
	x.offerState(pieces.Ref{Len: math.MaxUint64})
	if _, ok, err := x.s.Loaded(0, 3); !ok || !errors.Is(err, wire.ErrTooLarge) || len(x.said(wire.AskStatePiece)) > 0 {
		t.Errorf("got %v, %v", ok, err)
	}
}

func TestLoadFollowsAChangedState(t *testing.T) {
	x := withStates(t)
	old, now := pieces.NewValue(bytes.Repeat([]byte("a"), 2<<20)), pieces.NewValue(bytes.Repeat([]byte("b"), 2<<20))
	x.load(wire.StateHead)
	x.said(wire.AskState)
	x.offerState(old.Ref)
	for i, request := range x.said(wire.AskStatePiece) {
		x.answerPiece(request, []pieces.Value{old, now}[min(i, 1)])
	}
	if n := len(x.said(wire.AskState)); n != 1 {
		t.Fatalf("%d new requests for the state", n)
	}
	x.offerState(now.Ref)
	for _, request := range x.said(wire.AskStatePiece) {
		x.answerPiece(request, now)
	}
	if state, _, err := x.s.Loaded(0, 3); err != nil || !bytes.Equal(state, now.Data) {
		t.Errorf("got %d bytes, %v", len(state), err)
	}
}

// The time limit of LoadState counts from the last piece.
func TestLoadOverASlowLink(t *testing.T) {
	x, v := withStates(t), pieces.NewValue(make([]byte, 2<<20))
	wait := stateWait{key: stateKey{0, 3, wire.StateHead}}
	poll := func(d time.Duration) error {
		x.now += d
		outs, err := wait.poll(x.s, x.now)
		x.out = append(x.out, outs...)
		return err
	}
	if err := poll(0); err != nil {
		t.Fatal(err)
	}
	x.offerState(v.Ref)
	for _, request := range x.said(wire.AskStatePiece)[:4] {
		if err := poll(slowestPiece); err != nil {
			t.Fatal(err)
		}
		x.answerPiece(request, v)
		if err := poll(0); err != nil {
			t.Fatal(err)
		}
	}
	if text, asked := wait.describe(x.s), len(x.said(wire.AskState)); text != "receiving the state of rank 0: 1 of 2 MB" || asked != 1 {
		t.Errorf("%q after %d requests", text, asked)
	}
	if err := poll(2 * time.Minute); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("after a long silence: %v", err)
	}
}

// The refusal of a request that left before a failover or a rollback does not end the load.
func TestLoadOutlastsAnOutdatedRequest(t *testing.T) {
	for _, code := range []wire.Code{wire.ErrStaleEpoch, wire.ErrStaleTimeline} {
		x := withStates(t)
		x.load(wire.StateHead)
		x.fromShard(0, wire.Header{Kind: wire.State, Step: 3, Code: code}, nil)
		x.fromShard(0, wire.Header{Kind: wire.State, Step: 3, CRC: wire.Checksum([]byte("head"))}, []byte("head"))
		if state, _, err := x.s.Loaded(0, 3); err != nil || string(state) != "head" {
			t.Errorf("after %q: got %q, %v", code, state, err)
		}
	}
}

// A worker stands still while it loads a state, and another worker advances the rank. The state is gone then. Whatever
// the application computes without it must not be sent, even if the rank has returned.
func TestStateOfARankThatLeftAndReturned(t *testing.T) {
	x := withStates(t)
	x.s.LoadState(0, 0, x.now)
	x.view()
	x.view(0)
	x.here(4)
	x.s.LoadState(0, 0, x.now)
	x.fromShard(0, wire.Header{Kind: wire.State, Code: wire.ErrGone}, nil)
	if _, _, err := x.s.Loaded(0, 0); !errors.Is(err, wire.ErrGone) {
		t.Errorf("the load ends with %v", err)
	}
	if err := x.pushState([]byte("from nothing"), nil); !errors.Is(err, ErrNotMine) || len(x.said(wire.Push)) > 0 {
		t.Errorf("the outdated push ends with %v", err)
	}
	x.s.Take(x.now) // This returns the old parameters, so that the session pulls new ones.
	x.tick(time.Millisecond)
	x.give(4, all()...)
	if w := x.take(); w.Step != 4 || len(w.Gained) != 1 {
		t.Errorf("the next work has step %d and the gained ranks %v, want 4 and rank 0", w.Step, w.Gained)
	}
}

// A caller asks for a state that does not exist yet, as after a rollback, and abandons the request. When it needs that
// state for later work, the old refusal must not answer.
func TestAbandonedRefusalIsForgotten(t *testing.T) {
	x := withStates(t)
	x.s.LoadState(0, 1, x.now)
	x.fromShard(0, wire.Header{Kind: wire.State, Step: 1, Code: wire.ErrGone}, nil)
	x.take()
	if _, ok, err := x.s.Loaded(0, 1); ok {
		t.Errorf("the load ends at once with %v", err)
	}
}

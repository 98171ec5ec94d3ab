package client

import (
	"errors"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// open begins a round: its clients take the ranks, and this worker serves all of them.
func (x *script) open(step uint64, clients ...int) {
	x.t.Helper()
	d := ledger.Decision{Kind: ledger.Open, Step: step, View: x.s.led.View + 1, Round: &ledger.Round{Step: step, Clients: clients}}
	for range x.plan.Ranks {
		d.Ranks = append(d.Ranks, ledger.Member{Worker: "me", Incarnation: 5})
	}
	x.decide(d)
}

// An opening that names clients there are not, or fewer than ranks, gives nobody to train
// in their places.
func TestStrangeClients(t *testing.T) {
	x := newScript(t, func(p *plan.Worker) { p.Clients, p.Streaming, p.Shrink = 5, false, true }).member()
	x.give(0, all()...)
	for _, clients := range [][]int{{4}, {4, 5}, {4, 1 << 40}} {
		x.open(0, clients...)
		if w := x.take(); len(w.Clients) != 1 || w.Clients[0] != 4 {
			t.Errorf("asked for %v, the worker trains %v", clients, w.Clients)
		}
	}
}

func TestWorkerThatJoinsAgainTrainsNoClientOfAnother(t *testing.T) {
	x := newScript(t, func(p *plan.Worker) { p.Clients, p.Streaming, p.Shrink = 5, false, true }).member()
	x.open(0, 1, 2)
	x.give(0, all()...)
	x.hear(wire.Header{Kind: wire.Welcome, Worker: "me", Seq: 77, Code: wire.ErrStaleInc}, nil)
	other := ledger.Member{Worker: "other", Incarnation: 1}
	x.decide(ledger.Decision{Kind: ledger.Open, View: x.s.led.View + 1, Ranks: []ledger.Member{other, other}, Round: &ledger.Round{Clients: []int{3, 4}}})
	if w, ok := x.s.Take(x.now); ok {
		t.Errorf("the worker trains the clients %v", w.Clients)
	}
}

// New parameters may come before the decision that closed their step, and a rank's next
// contribution may be on its way when it says that the last one was late. A step takes one.
func TestLateAndNext(t *testing.T) {
	for staleness := range 2 {
		x := newScript(t, func(p *plan.Worker) { p.Lag, p.Staleness, p.Streaming, p.Shrink = 2, staleness, false, true }).member(0)
		x.here(0)
		x.give(0, all()...)
		x.take()
		x.push(0, 0)
		x.give(1, all()...)
		if w, ok := x.s.Take(x.now); ok != (staleness > 0) {
			t.Fatalf("staleness %d: work for step %d before it is known who was counted: %v", staleness, w.Step, ok)
		} else if ok {
			x.push(0, w.Step)
		}
		x.decide(ledger.Decision{Kind: ledger.Close, Step: 0, Ranks: make([]ledger.Member, 2)})
		var next []*contribution
		for _, c := range x.s.pushes.flight.all {
			if c.Step == 1 {
				next = append(next, c)
			}
		}
		if len(next) != 1 || next[0].first != uint64(staleness) {
			t.Errorf("staleness %d: %d contributions to step 1", staleness, len(next))
		}
	}
}

// After the last round before a stop, no decision would admit or discard a push that waits for a ticket.
func TestLatePushAwaitsNoTicket(t *testing.T) {
	x := newScript(t, func(p *plan.Worker) { p.Clients, p.Tickets, p.Streaming, p.Shrink = 5, 1, false, true }).member()
	x.give(0, all()...)
	x.open(0, 3, 4)
	x.take()
	x.push(0, 0)
	x.decide(ledger.Decision{Kind: ledger.Close, Step: 0, Ranks: []ledger.Member{{Worker: "me", Incarnation: 5}, {}}})
	_, err := x.s.Push(Contribution{Rank: 1, Step: 0, Grad: make([]float32, x.plan.Layout.P)}, x.now)
	if !errors.Is(err, ErrNotMine) || x.s.pushes.flying(1) {
		t.Errorf("got %v, and the push is in flight: %v", err, x.s.pushes.flying(1))
	}
}

// Nobody has to train a client whose round has closed, unless he counts in the next one.
func TestWants(t *testing.T) {
	for lag := range uint64(2) {
		x := newScript(t, func(p *plan.Worker) { p.Clients, p.Lag, p.Streaming, p.Shrink = 5, lag, false, true }).member()
		x.give(0, all()...)
		x.open(0, 3, 4)
		w := x.take()
		if !x.s.Wants(&w, 0) || !x.s.Wants(&w, 1) {
			t.Error("clients of the open round are not wanted")
		}
		x.push(0, 0)
		x.decide(ledger.Decision{Kind: ledger.Close, Step: 0, Ranks: []ledger.Member{{Worker: "me", Incarnation: 5}, {}}})
		if x.s.Wants(&w, 0) || x.s.Wants(&w, 1) != (lag > 0) {
			t.Errorf("with a lag of %d: who was late is wanted: %v", lag, x.s.Wants(&w, 1))
		}
		x.open(1, 1, 2)
		if x.s.Wants(&w, 1) {
			t.Error("wanted although another client has his place")
		}
	}
}

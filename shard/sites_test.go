package shard

import (
	"bytes"
	"strings"
	"testing"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/optim"
)

// TestNoRequestReturnsAnotherSite sends every kind of request that a worker's file allows, as another site, as an
// outsider, and as the next holder of the number. No answer may hold site w0's state, update or metrics.
func TestNoRequestReturnsAnotherSite(t *testing.T) {
	cfg := sgdJob(t, 2, 4)
	cfg.Closing, cfg.RankState, cfg.Clients, cfg.CutEvery, cfg.Registration = byDecision, true, 2, 1, protocol.Registration{MinAvailable: 1}
	s := newStory(t, cfg, 1)
	s.auto = false
	open := func(step uint64, ranks []ledger.Member) {
		s.decide(ledger.Decision{Kind: ledger.Open, Step: step, View: s.shards[0].led.View + 1, Ranks: ranks, Round: &ledger.Round{Step: step, Clients: []int{0, 1}}})
	}
	s.decide(ledger.Decision{Kind: ledger.Register, Registers: []ledger.Registration{{Name: "w0"}, {Name: "w1", Number: 1}}})
	open(0, members(2))
	s.withStates(0)
	s.decide(ledger.Decision{Kind: ledger.Close, Ranks: members(2)})
	open(1, members(2))
	secrets := [][]byte{stateOf(0, 1), []byte("metric")}
	for _, m := range s.messages(s.contribute(0, 1)) {
		m.h.Text, secrets = `{"metric":1}`, append(secrets, m.payload)
		s.send(m.to, m.h, m.payload)
	}
	leaks := func(worker string) (n int) {
		led := &s.shards[0].led
		for _, kind := range comm.Routes[0].Kinds {
			for _, h := range []wire.Header{{}, {Step: 1}, {Step: 2}, {Step: protocol.Latest}, {Step: 1, Role: role.Residual}, {Step: 1, Point: role.Slots}, {Step: 1, Point: optim.Eval}} {
				for _, h.View = range []uint64{0, led.View, led.View + 1} {
					h.Kind, h.Job, h.Timeline, h.Epoch, h.Worker, h.Incarnation = kind, testJob, led.Timeline, testEpoch, worker, 1
					for _, o := range s.shards[0].Handle(wire.NewMessage(h, nil, nil), s.now) {
						for _, secret := range secrets {
							if o.Kind != ToCoord && (bytes.Contains(o.Tail, secret) || bytes.Contains([]byte(o.H.Text), secret)) {
								n++
							}
						}
					}
				}
			}
		}
		return n
	}
	if own, other, outsider := leaks("w0"), leaks("w1"), leaks("outsider"); own == 0 || other+outsider > 0 {
		t.Errorf("answers about w0: %d to itself, %d to w1, %d to an outsider", own, other, outsider)
	}
	s.decide(ledger.Decision{Kind: ledger.Register, Removal: &ledger.Removal{Registration: ledger.Registration{Name: "w0"}}})
	s.decide(ledger.Decision{Kind: ledger.Register, Registers: []ledger.Registration{{Name: "next"}}})
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 1, Epochs: s.epochs()})
	open(1, []ledger.Member{{Worker: "next", Incarnation: 1}, members(2)[1]})
	if s.at(1); leaks("next") > 0 {
		t.Error("the next holder of the number gets the state from the checkpoint")
	}
	states := s.shards[0].states
	if _, x := states.ownState(&wire.Message{Header: wire.Header{Rank: 1, Worker: "w1"}}, wire.OK, states.clients[1]); x == (state{}) {
		t.Error("w1 has lost its state with the checkpoint")
	}
}

func TestRoundsWithoutDecisionsHaltWithoutUpdates(t *testing.T) {
	cfg := sgdJob(t, 1, 9)
	cfg.Federated = true
	s := newStory(t, cfg, 1)
	for step, null := range []bool{true, true, false, true, true, true} {
		if s.shards[0].failure != "" {
			t.Fatalf("before round %d: %s", step+1, s.shards[0].failure)
		}
		c := s.contribute(0, uint64(step))
		if null {
			c = contribution{step: uint64(step)}
		}
		s.push(c)
	}
	if got := s.shards[0].failure; !strings.HasPrefix(got, "3 rounds in a row had no update, up to round 6") {
		t.Errorf("the shard's failure is %q", got)
	}
}

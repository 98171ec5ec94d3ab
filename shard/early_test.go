package shard

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// pushEarly sends the first chunk of rank 0 as a worker does that knows one view more than the shard.
func (s *story) pushEarly() {
	e := s.messages(s.contribute(0, 0))[0]
	e.h.View, e.h.Known, e.h.Worker = e.h.View+1, s.n+1, "newcomer"
	s.send(e.to, e.h, e.payload)
}

func TestPushWaitsForItsView(t *testing.T) {
	cfg := sgdJob(t, 2, 3)
	cfg.Closing = byDecision
	s := newStory(t, cfg, 1)
	s.acks = nil
	if s.pushEarly(); len(s.acks) != 0 {
		t.Fatalf("answered before the view: %+v", s.acks)
	}
	ranks := members(2)
	ranks[0].Worker = "newcomer"
	s.decide(ledger.Decision{Kind: ledger.View, View: s.shards[0].led.View + 1, Ranks: ranks})
	if len(s.acks) != 1 || s.last().Code != wire.OK {
		t.Errorf("answers after the view: %+v, want one that accepts the push", s.acks)
	}
}

func TestEarlyPushesAreBoundedInNumberAndTime(t *testing.T) {
	s := newStory(t, sgdJob(t, 2, 3), 1)
	s.acks = nil
	sent := 0
	for ; len(s.acks) == 0 && sent < maxParked; sent++ {
		s.pushEarly()
	}
	if sent == maxParked || s.last().Code != wire.ErrAhead {
		t.Fatalf("%d pushes were kept", sent)
	}
	s.now += earlyFor
	if s.beacon(""); len(s.acks) != sent {
		t.Errorf("%d of %d pushes were answered although their view never came", len(s.acks), sent)
	}
	s.balanced()
}

// A late client needs no new parameters, so its update can arrive while the shards still reduce the round before.
func TestLateUpdateWaitsForReduction(t *testing.T) {
	cfg := sgdJob(t, 2, 3)
	cfg.Closing, cfg.Clients, cfg.Lag, cfg.Rule = decidedSums, 5, 1, newRule(t, "lamb", nil)
	s := newStory(t, cfg, 2)
	s.auto = false
	var delayed []envelope
	s.lose = func(e envelope) bool {
		delayed = append(delayed, e)
		return true
	}
	s.decide(ledger.Decision{Kind: ledger.Open, View: 2, Ranks: members(2), Round: &ledger.Round{Clients: []int{0, 1}}})
	s.push(s.contribute(0, 0))
	s.decide(ledger.Decision{Kind: ledger.Close, Ranks: []ledger.Member{members(2)[0], {}}})
	s.decide(ledger.Decision{Kind: ledger.Open, Step: 1, View: 3, Ranks: members(2),
		Round: &ledger.Round{Step: 1, Clients: []int{2, 1}, Asked: []uint64{1, 0}}})
	s.at(0)

	s.acks = nil
	for _, e := range s.messages(s.contribute(1, 1)) {
		e.h.Pulled = 0
		s.send(e.to, e.h, e.payload)
	}
	s.lose = nil
	s.pending = delayed
	s.settle()
	s.at(1)
	for _, h := range s.acks {
		if h.Code != wire.OK {
			t.Fatalf("chunk %d of the late update is refused: %v", h.Chunk, h.Code)
		}
	}
	s.decide(ledger.Decision{Kind: ledger.Close, Step: 1, Ranks: []ledger.Member{{}, members(2)[1]}})
	s.at(2)
	s.balanced()
}

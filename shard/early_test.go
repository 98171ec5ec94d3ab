package shard

import (
	"testing"

	"tributary/comm/wire"
	"tributary/ledger"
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

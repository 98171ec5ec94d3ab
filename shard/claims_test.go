package shard

import (
	"math"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/optim"
)

// secondPhase returns a job of three ranks on one shard, after the first phase of the rule external.
func secondPhase(t *testing.T, change func(*Config)) *story {
	cfg := sgdJob(t, 3, 8)
	if cfg.Rule = newRule(t, optim.External, nil); change != nil {
		change(&cfg)
	}
	s := newStory(t, cfg, 1)
	s.step(0)
	s.acks = nil
	return s
}

// claim returns rank's claim to the first chunk in step 1. It names the result of another rank, or carries it as a copy.
func (s *story) claim(rank, resultOf int, withCopy bool) envelope {
	m := s.messages(s.contribute(rank, 1))[0]
	values := s.messages(s.contribute(resultOf, 1))[0].payload
	sum, _ := wire.SumOf(values)
	wire.Claim{Sum: sum}.Put(&m.h)
	m.h.Encoding, m.h.CRC, m.payload = wire.Claimed, 0, nil
	if rank > 0 {
		m.h.Encoding, m.h.Examples = wire.Null, 0
	}
	if withCopy {
		m.h.CRC, m.payload = sum.CRC(), values
	}
	return m
}

func (s *story) sendAll(messages ...envelope) {
	for _, m := range messages {
		s.send(m.to, m.h, m.payload)
	}
}

// blockers returns the bitmap of the ranks for which the first chunk says that it waits.
func (s *story) blockers() byte { return s.shards[0].in.missing(0, 1, s.shards[0].Ledger())[0] }

func (s *story) kindsSent() (kinds []wire.Kind) {
	for _, h := range s.acks {
		kinds = append(kinds, h.Kind)
	}
	s.acks = nil
	return kinds
}

func TestCopyIsTheContributionOfRankZero(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {1, 2, 0}, {2, 0, 1}} {
		s := secondPhase(t, nil)
		claims := []envelope{s.claim(0, 0, false), s.claim(1, 1, true), s.claim(2, 0, true)}
		for _, rank := range order {
			s.sendAll(claims[rank])
		}
		if s.params[place{0, 2}] != string(claims[2].payload) {
			t.Errorf("in the order %v, the chunk has not taken the values of rank 0", order)
		}
		log := s.shards[0].LogSince(0)
		var checksums []uint32
		for _, in := range log[len(log)-1].Inputs {
			checksums = append(checksums, in.CRC)
		}
		if !slices.Equal(checksums, []uint32{claims[2].h.CRC, 0, 0}) {
			t.Errorf("in the order %v, the log has the checksums %v", order, checksums)
		}
		if got := s.kindsSent(); !slices.Equal(got, []wire.Kind{wire.Matched, wire.Matched, wire.Ack, wire.Ack, wire.Ack}) {
			t.Errorf("in the order %v, the shard sends the kinds %v", order, got)
		}
		if s.shards[0].Close(); s.made != s.released {
			t.Errorf("%d of %d messages were released", s.released, s.made)
		}
	}
}

func TestOpenClaimNamesTheRankThatItWaitsFor(t *testing.T) {
	s := secondPhase(t, nil)
	s.sendAll(s.claim(0, 0, false), s.claim(1, 1, false))
	if got := s.blockers(); got != 0b100 || len(s.acks) > 0 {
		t.Errorf("before all ranks have pushed, the chunk waits for %03b, and sends %v", got, s.acks)
	}
	s.sendAll(s.claim(2, 0, false), s.claim(1, 1, false))
	if got := s.blockers(); got != 0b001 || !slices.Equal(s.kindsSent(), []wire.Kind{wire.AskValues}) {
		t.Errorf("the chunk waits for %03b, or has not asked once", got)
	}
	ranks := members(3)
	ranks[0].Worker = "successor"
	s.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: ranks})
	if got := s.blockers(); got != 0b100 || len(s.acks) != 1 || s.acks[0].Rank != 2 {
		t.Errorf("after rank 0 has moved, the chunk waits for %03b, and sends %v", got, s.acks)
	}
}

func TestRankThatHasMovedAndReturnedIsNotAsked(t *testing.T) {
	s := secondPhase(t, nil)
	s.sendAll(s.claim(0, 0, false))
	ranks := members(3)
	ranks[0].Worker = "successor"
	s.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: ranks})
	s.decide(ledger.Decision{Kind: ledger.View, View: 3, Ranks: members(3)})
	s.sendAll(s.claim(1, 1, false), s.claim(2, 0, false))
	if len(s.acks) != 1 || s.acks[0].Rank != 2 {
		t.Errorf("the shard sends %v", s.acks)
	}
}

func TestMalformedClaims(t *testing.T) {
	for name, x := range map[string]struct {
		rank   int
		change func(*envelope)
		want   wire.Code
	}{
		"no checksum":       {0, func(m *envelope) { m.h.Digest, m.payload = 0, nil }, wire.ErrBadShape},
		"claim with values": {0, func(*envelope) {}, wire.ErrBadShape},
		"null of rank 0":    {0, func(m *envelope) { m.h.Encoding, m.h.Examples = wire.Null, 0 }, wire.ErrBadShape},
		"another rank":      {1, func(m *envelope) { m.h.Encoding, m.payload = wire.Claimed, nil }, wire.ErrBadShape},
		"first phase":       {1, func(m *envelope) { m.h.Step, m.h.Phase, m.h.Pulled = 2, 0, 2 }, wire.ErrBadShape},
		"weight":            {1, func(m *envelope) { m.h.Examples = 1 }, wire.ErrBadShape},
		"short copy":        {1, func(m *envelope) { m.payload = m.payload[4:]; m.h.CRC = wire.Checksum(m.payload) }, wire.ErrBadShape},
		"damaged copy":      {1, func(m *envelope) { m.payload[0]++ }, wire.ErrBadCRC},
		"changed copy":      {1, func(m *envelope) { m.payload[0]++; m.h.CRC = wire.Checksum(m.payload) }, wire.ErrBadCRC},
		"not finite": {1, func(m *envelope) {
			wire.ViewFloat32s(m.payload)[0] = float32(math.NaN())
			m.h.CRC = wire.Checksum(m.payload)
		}, wire.ErrNotFinite},
	} {
		s := secondPhase(t, nil)
		m := s.claim(x.rank, 0, true)
		x.change(&m)
		if s.sendAll(m); len(s.acks) != 1 || s.acks[0].Code != x.want || s.blockers() != 0b111 {
			t.Errorf("%s: the shard answers %v, want %v", name, s.acks, x.want)
		}
	}
	s := secondPhase(t, func(c *Config) { c.Closing = byDecision })
	if s.sendAll(s.claim(0, 0, false)); len(s.acks) != 1 || s.acks[0].Code != wire.ErrBadShape {
		t.Errorf("a job that commits by decision answers %v", s.acks)
	}
}

func TestSameDataUnderExternal(t *testing.T) {
	s := secondPhase(t, nil)
	for step := uint64(1); step < 6; step++ {
		for rank := range 3 {
			c := s.contribute(min(rank, 1), step)
			if c.rank = rank; step%2 == 1 && rank > 0 {
				c.g[optim.Grad] = nil
			}
			s.push(c)
		}
	}
	if got := s.shards[0].sameData.found; got != "ranks 1 and 2" {
		t.Errorf("the shard has found %q", got)
	}
}

// The states of the first phase may come last. A stop before them must leave a step that workers compute again.
func TestStopBeforeTheDeferredState(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 8))
	cfg.Rule = newRule(t, optim.External, nil)
	s := newStory(t, cfg, 1)
	s.stepWithLargeStates(0)
	s.stepWithLargeStates(1)
	s.push(s.contribute(0, 2))
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 2, InPlace: true})
	s.tick(time.Second)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 2})
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 2, CutTimeline: 1, Epochs: s.epochs()})
	if lo, hi := s.shards[0].Versions(); lo != 2 || hi != 3 || s.shards[0].needs(0) != 2 {
		t.Errorf("the chunks are at %d to %d, and the shard needs step %d", lo, hi, s.shards[0].needs(0))
	}
	s.holdsLarge(largeStateOf(0, 2))
	s.stepWithLargeStates(2)
	s.at(3)
}

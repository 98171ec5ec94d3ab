package shard

import (
	"math"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// A request for the state of a rank that does not exist, or that the round leaves out, gets an error
// as its answer, and so does a state that is sent for such a rank.
func TestStateOfUnknownRank(t *testing.T) {
	cfg := sgdJob(t, 2, 3)
	cfg.Closing, cfg.RankState, cfg.Clients = byDecision, true, 5
	s := newStory(t, cfg, 1)
	for _, ranks := range []int{2, 1} {
		s.decide(ledger.Decision{Kind: ledger.Open, View: s.shards[0].led.View + 1, Ranks: make([]ledger.Member, ranks),
			Round: &ledger.Round{Clients: []int{3}}})
		for _, rank := range []uint32{1, 2, math.MaxUint32} {
			refusal := wire.ErrBadShape
			if rank < uint32(cfg.Ranks) {
				refusal = wire.ErrStaleView
			}
			for _, c := range []struct {
				sent, answer wire.Kind
				code         wire.Code
			}{{wire.AskState, wire.State, wire.ErrGone}, {wire.State, wire.Ack, refusal}} {
				s.acks = nil
				s.send(0, wire.Header{Kind: c.sent, Job: testJob, Timeline: 1, Epoch: testEpoch, Rank: rank, Worker: "w0"}, nil)
				if h := s.last(); len(s.acks) != 1 || h.Kind != c.answer || h.Code != c.code || h.Rank != rank {
					t.Errorf("%v for rank %d of %d: got %+v, want one %v with code %v", c.sent, rank, ranks, s.acks, c.answer, c.code)
				}
			}
		}
	}
}

// A rank without which steps close keeps the state that it had, also in cuts and when whoever
// takes it over asks late; one that comes after the step has closed belongs to nothing.
func TestStateStays(t *testing.T) {
	cfg := sgdJob(t, 2, 6)
	cfg.Closing, cfg.RankState, cfg.CutEvery = byDecision, true, 3
	s := newStory(t, cfg, 1)
	s.withStates(0)
	s.auto = false
	for step := uint64(1); step < 3; step++ {
		s.state(0, step+1)
		s.push(s.contribute(0, step))
		s.decide(ledger.Decision{Kind: ledger.Close, Step: step, Ranks: []ledger.Member{s.shards[0].led.Ranks[0], {}}})
		s.state(1, step+1)
	}
	s.at(3)
	want := string(stateOf(1, 1))
	for _, p := range s.checkpoints[ledger.CheckpointID{Timeline: 1, Step: 3}] {
		if p.Name == "rank/1" && string(p.Raw) == want {
			want = ""
		}
	}
	if want != "" {
		t.Errorf("the cut lacks the state %q", want)
	}
	for step := uint64(1); step <= 3; step++ {
		s.send(0, wire.Header{Kind: wire.AskState, Job: testJob, Timeline: 1, View: 1, Epoch: testEpoch, Rank: 1, Step: step, Worker: "w1"}, nil)
		if h := s.last(); h.Kind != wire.State || h.Code != wire.OK || h.CRC != wire.Checksum(stateOf(1, 1)) {
			t.Errorf("before step %d: %+v", step, h)
		}
	}
}

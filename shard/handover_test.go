package shard

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

var bothServers = ledger.PlaceWithBackups([]ledger.Server{{Node: "a"}}, []ledger.Server{{Node: "b"}})

// afterFailover returns a shard that has lost its backup, and has promised not to close step 2.
func afterFailover(t *testing.T, cfg Config) *story {
	s := newStory(t, cfg, 1)
	led := s.shards[0].Ledger()
	led.Placement = bothServers
	s.decide(*led.FailoverOf(ledger.Failure{Node: "b"}, func(_ int, on ledger.Server) bool { return on.Node == "b" }))
	for s.n <= testEpoch { // An epoch is the number of a decision.
		s.decide(ledger.Decision{Kind: ledger.Lead, Leader: "a"})
	}
	s.holdAt(2, 1)
	return s
}

func (s *story) standsStill() bool {
	held := s.holdAt(2, 1)
	return wire.StandstillOf(&held[0]).Reached
}

func TestNewReplicaContinuesFromTheCopy(t *testing.T) {
	cfg := sgdJob(t, 2, 5)
	s, calm := afterFailover(t, cfg), newStory(t, cfg, 1)
	old := s.shards[0]
	if s.step(0); s.standsStill() || old.Sections(2) != nil {
		t.Fatal("the shard can be handed over one step early")
	}
	if s.step(1); !s.standsStill() {
		t.Fatal("the shard cannot be handed over at the step of its promise")
	}
	s.step(2)
	s.decide(*old.Ledger().HandoverTo(bothServers, 2))
	s.holdAt(protocol.Latest, 1)
	s.at(2)

	cfg = old.cfg
	cfg.Epoch = s.n
	s.shards[0] = New(cfg)
	load := s.shards[0].Start(old.Ledger(), s.now)[0]
	if !load.InMemory {
		t.Fatalf("the new replica begins with %+v", load)
	}
	s.step(2) // These pushes wait for the copy.
	s.do(0, s.shards[0].CheckpointLoaded(load.Cut, old.Sections(2), s.now))
	s.at(3)
	for step := range uint64(3) {
		calm.step(step)
	}
	sameBits(t, "the parameters", s.parameters(), calm.parameters())
}

func TestOpenCheckpointDelaysAHandover(t *testing.T) {
	cfg := sgdJob(t, 2, 5)
	cfg.CutEvery = 2
	s := afterFailover(t, cfg)
	s.keepCheckpoints = true
	s.step(0)
	s.step(1)
	whileWriting := s.standsStill()
	s.write()
	unrecorded := s.standsStill()
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 2})
	if recorded := s.standsStill(); whileWriting || unrecorded || !recorded {
		t.Errorf("the shard stands still while writing: %v, before the decision: %v, after it: %v", whileWriting, unrecorded, recorded)
	}
}

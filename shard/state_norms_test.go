package shard

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/optim"
)

func (s *story) normAt(step uint64) (wire.Norm, bool) {
	s.send(0, s.fromRank(wire.AskState, stateKey{0, step}), nil)
	reply := s.last()
	return wire.NormOf(&reply)
}

func TestNormReturnsWithTheCheckpoint(t *testing.T) {
	const bound = 1e-3
	cfg := withPieces(sgdJob(t, 1, 8))
	cfg.Rule, _ = optim.Clip(cfg.Rule, optim.ClipSpec{TensorNorm: 1e9, Norm: bound})
	cfg.Closing = decidedSums
	s := newStory(t, cfg, 2)
	s.stepWithLargeStates(0)
	want, _ := s.normAt(1)
	if want.Value <= 2*bound {
		t.Fatalf("norm %v, want the norm before clipping", want)
	}
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 1, InPlace: true})
	s.tick(time.Second)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 1, CutTimeline: 1, Epochs: s.epochs()})
	if got, ok := s.normAt(1); !ok || got != want {
		t.Errorf("norm %v (%v) after the resume, and %v before", got, ok, want)
	}
}

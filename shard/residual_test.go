package shard

import (
	"fmt"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// What ranks had held back at a cut is handed out to whoever serves them after the job
// went back to it, whatever the shards, until the next step has closed.
func TestResidualsComeBack(t *testing.T) {
	cfg := sgdJob(t, 3, 8)
	cfg.CutEvery, cfg.Push, cfg.Closing = 2, wire.TopK, byDecision
	first := newStory(t, cfg, 3)
	for step := range uint64(5) {
		first.step(step)
	}
	id := ledger.CheckpointID{Timeline: 1, Step: 4}
	for _, shards := range []int{1, 2, 7} {
		s := newStory(t, cfg, shards)
		s.checkpoints, s.saved, s.closed = map[ledger.CheckpointID][]snapshot.Section{id: first.checkpoints[id]}, map[ledger.CheckpointID]int{}, 4
		s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 4, Epochs: s.epochs()})
		ask := func(k, ci, rank int, step uint64) *Out {
			sh := s.shards[k]
			outs := sh.Handle(wire.NewMessage(wire.Header{Kind: wire.Pull, Job: testJob, Timeline: 2, Shard: uint32(k), Epoch: sh.cfg.Epoch, Worker: "w0",
				Role: role.Residual, Rank: uint32(rank), Chunk: uint32(ci), Step: step}, nil, nil), s.now)
			if len(outs) != 1 || outs[0].H.Role != role.Residual {
				t.Fatalf("%d answers: %+v", len(outs), outs)
			}
			return &outs[0]
		}
		all := func(f func(k, ci, rank int)) {
			for k, sh := range s.shards {
				for ci := sh.cfg.Chunks.Lo; ci < sh.cfg.Chunks.Hi; ci++ {
					for rank := range cfg.Ranks {
						f(k, ci, rank)
					}
				}
			}
		}
		all(func(k, ci, rank int) {
			o := ask(k, ci, rank, 4)
			got := make([]float32, len(o.Tail)/4)
			wire.CopyFloat32s(got, o.Tail)
			sameBits(t, fmt.Sprintf("%d shards, rank %d, chunk %d", shards, rank, ci), got, s.residual(rank, 3, cfg.Layout.Chunk(ci)))
			if o = ask(k, ci, rank, 3); o.H.Code != wire.ErrGone {
				t.Errorf("before another step: %v", o.H.Code)
			}
		})
		s.step(4)
		s.at(5)
		all(func(k, ci, rank int) {
			if o := ask(k, ci, rank, 4); o.H.Code != wire.ErrGone {
				t.Errorf("after the next step: %v", o.H.Code)
			}
		})
	}
}

// A step before a cut waits for what every rank holds back, and a rank that lost it is
// counted once.
func TestStepWaitsForResiduals(t *testing.T) {
	cfg := sgdJob(t, 2, 4)
	cfg.CutEvery, cfg.Push, cfg.Closing = 1, wire.Sign, byDecision
	s := newStory(t, cfg, 1)
	var late []envelope
	for r := range cfg.Ranks {
		for _, m := range s.messages(s.contribute(r, 0)) {
			if m.h.Role == role.Residual && r == 1 {
				late = append(late, m)
				continue
			}
			m.h.Resets = uint64(r)
			s.send(m.to, m.h, m.payload)
		}
	}
	s.settle()
	s.at(0)
	for _, m := range late {
		s.send(m.to, m.h, m.payload)
	}
	s.settle()
	s.at(1)
	if n := s.shards[0].stats.EFResets; n != 1 {
		t.Errorf("%d resets counted, want 1", n)
	}
	s.balanced()
}

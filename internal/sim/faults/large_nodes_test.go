package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/test/tier"
)

// TestLargeNodes checks that nodes whose messages travel in pieces end under all faults with the model of a simulated
// network.
func TestLargeNodes(t *testing.T) {
	tier.Long(t) // TestNodes has a few such seeds.
	var total Counts
	seed := Nodes | number(t, "FAULT_FROM", 0)
	for left := number(t, "FAULT_SEEDS", 30); left > 0; seed++ {
		if p := NewPlan(seed); !p.hasLargeNodes() {
			continue
		}
		r := Run(seed, nil)
		total.add(&r.Counts)
		if !r.OK {
			t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
		}
		left--
	}
	if total.Twins == 0 || total.StatesHanded == 0 || total.LostRelayed == 0 || total.LateMoves == 0 {
		t.Errorf("%d checkpoints compared, %d states taken over, %d messages lost with a relay, %d moves during pushes: want some of each",
			total.Twins, total.StatesHanded, total.LostRelayed, total.LateMoves)
	}
}

// largeRing is a quiet ring whose messages have at least 20 pieces, which is more than a window.
func largeRing() Plan {
	p := quietRing()
	p.Piece = 4
	return p
}

// TestLargeNodesSendOnce checks that a link that is slow and loses nothing carries every piece once.
func TestLargeNodesSendOnce(t *testing.T) {
	p := largeRing()
	p.Faults.MinDelay, p.Faults.MaxDelay = 700*time.Millisecond, 700*time.Millisecond
	pieces, probes := 0, 0
	w := watched(t, p, func(_ *world, _ string, h *wire.Header) {
		if h.Kind == wire.Peer && h.Seq == 0 {
			pieces++
		} else if h.Kind == wire.Peer {
			probes++
		}
	})
	if want := 4 * 2 * 9 * w.pipe.Network.MessageLen; pieces != want || probes == 0 {
		t.Errorf("%d pieces and %d probes, want %d pieces and some probes", pieces, probes, want)
	}
}

// TestNewAssignmentRestartsLargeNodes kills the worker of node 1 before it pushes, and after the others have pushed.
// They have kept no messages for its successor, so they must compute the step again.
func TestNewAssignmentRestartsLargeNodes(t *testing.T) {
	var victim *worker
	staged := map[uint32]bool{}
	firstRounds := 0
	w := watched(t, largeRing(), func(w *world, _ string, h *wire.Header) {
		switch {
		case victim == nil && h.Kind == wire.Push && h.Rank == 1 && h.Step == 1:
			victim = workerOf(w, 1)
			victim.mute = w.now + time.Hour
		case h.Kind == wire.Staged && h.Step == 1 && len(staged) < 3:
			if staged[h.Rank] = true; len(staged) == 3 {
				w.after(100*time.Millisecond, victim.crash)
			}
		case h.Kind == wire.SentPeer && h.Rank == 3 && h.Step == 4 && len(staged) == 3:
			firstRounds++
		}
	})
	if w.counts.WorkerCrashes != 1 || w.counts.Timelines != 1 || firstRounds == 0 {
		t.Errorf("%d crashes and %d timelines, and node 3 has offered round 4 again %d times: want 1 crash, no rollback, and the offer",
			w.counts.WorkerCrashes, w.counts.Timelines, firstRounds)
	}
}

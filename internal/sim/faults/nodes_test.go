package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
)

// TestNodes checks that decentralized jobs end under all faults with the model of a simulated network.
func TestNodes(t *testing.T) {
	var total Counts
	for i := range number(t, "FAULT_SEEDS", 12) {
		r := Run(Nodes|i, nil)
		if total.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
		}
	}
	if total.Twins == 0 || total.StatesHanded == 0 || total.WorkerCrashes == 0 {
		t.Errorf("%d checkpoints compared, %d states taken over, %d crashes: want some of each", total.Twins, total.StatesHanded, total.WorkerCrashes)
	}
}

// quietRing is a ring of four nodes on four workers in which nothing goes wrong.
func quietRing() Plan {
	p := NewPlan(Nodes).withoutFaults()
	p.Ranks, p.Workers, p.Steps, p.Stride, p.OnLoss = 4, 4, 3, 3, "reassign"
	p.Nodes.Nodes, p.Nodes.Topology = 4, "ring"
	p.Piece = 0
	return p
}

// watched runs a plan and calls watch for every message that is sent.
func watched(t *testing.T, p Plan, watch func(w *world, from string, h *wire.Header)) *world {
	t.Helper()
	w, err := newWorld(p, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.watch = func(from string, h *wire.Header) { watch(w, from, h) }
	w.begin()
	if w.run(); w.fault == "" {
		w.audit.end()
	}
	if w.fault != "" || w.counts.Twins == 0 {
		t.Fatalf("%d checkpoints compared: %s", w.counts.Twins, w.fault)
	}
	return w
}

// TestNodesSendOnce checks that a network that is slow and loses nothing carries every message once.
func TestNodesSendOnce(t *testing.T) {
	p := quietRing()
	p.Faults.MinDelay, p.Faults.MaxDelay = 700*time.Millisecond, 700*time.Millisecond
	sent := map[wire.Kind]int{}
	watched(t, p, func(_ *world, _ string, h *wire.Header) { sent[h.Kind]++ })
	if want := 4 * 2 * 9; sent[wire.Peer] != want || sent[wire.AskPeer] == 0 {
		t.Errorf("%d messages and %d probes, want %d messages and some probes", sent[wire.Peer], sent[wire.AskPeer], want)
	}
}

func workerOf(w *world, node int) *worker {
	m, _ := w.auth.led.Member(node)
	for _, n := range w.workers {
		if n.name == m.Worker {
			return n.procs[0]
		}
	}
	return nil
}

// TestNodeThatPushedIsRecomputed kills the worker of node 0 after it has pushed, together with the worker of its
// neighbour, which has not. The neighbour's successor needs the messages that only the two had.
func TestNodeThatPushedIsRecomputed(t *testing.T) {
	paused, killed := false, false
	w := watched(t, quietRing(), func(w *world, _ string, h *wire.Header) {
		switch {
		case !paused && h.Kind == wire.Peer && h.Rank == 1 && h.Step == 6: // Its last message of step 1 still leaves.
			paused = true
			workerOf(w, 1).pause(time.Second)
		case !killed && h.Kind == wire.Staged && h.Rank == 0 && h.Step == 1:
			killed = true
			w.after(100*time.Millisecond, workerOf(w, 0).crash)
			w.after(100*time.Millisecond, workerOf(w, 1).crash)
		}
	})
	if w.counts.WorkerCrashes != 2 || w.counts.Timelines != 1 {
		t.Errorf("%d crashes and %d timelines, want 2 crashes and no rollback", w.counts.WorkerCrashes, w.counts.Timelines)
	}
}

// TestStatusNamesNeighbour stalls the computation of node 2, whose worker keeps sending heartbeats. All other nodes
// then wait, but the status must blame that worker.
func TestStatusNamesNeighbour(t *testing.T) {
	var want, got string
	watched(t, quietRing(), func(w *world, from string, h *wire.Header) {
		if want != "" || h.Kind != wire.Peer || h.Rank != 2 || h.Step != 4 {
			return
		}
		m, _ := w.auth.led.Member(1)
		want = from + ": In round 5, node 1 (" + m.Worker + ") waits for its neighbour, node 2 (" + from + ")."
		for _, n := range w.workers {
			if n.name == from {
				n.procs[0].sending = w.now + 5*time.Second
				w.after(5*time.Second, n.procs[0].goOn)
			}
		}
		w.after(4*time.Second, func() {
			for _, s := range w.processes() {
				if s.coord != nil {
					if wait := s.coord.Status(s.clock()).WaitingFor; wait != nil {
						got = wait.Text + ": " + wait.Hint
					}
				}
			}
		})
	})
	if got != want || want == "" {
		t.Errorf("the status says %q, want %q", got, want)
	}
}

package faults

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/peers"
	"tributary/internal/core/protocol"
)

// This file treats the small nodes of a plan with pieces as large ones, and adds the faults that matter to those.

// relayPeriod is the time for which a worker's connection to a relay stays lost.
const relayPeriod = 700 * time.Millisecond

func (p *Plan) hasLargeNodes() bool { return p.Stride > 0 && p.Piece > 0 }

// enlargeNodes changes a compiled job as the compiler does for nodes whose states exceed one message.
func (p *Plan) enlargeNodes(t *protocol.Terms, n *peers.Network) {
	if p.hasLargeNodes() {
		t.Anew = true
		n.Large = true
	}
}

// reaches says whether the worker has a direct connection to a shard's server. Some connections never exist. While
// messages get lost, the others break and return, too.
func (n *workerNode) reaches(shard int) (connected, local bool) {
	w := n.w
	key := rng.New(w.plan.Seed, "relays").With(uint64(n.id)).With(uint64(shard))
	broken := !w.quiet() && w.plan.Faults.Loss > 0 && key.Float64(uint64(2+w.now/relayPeriod)) < 0.2
	connected = key.Float64(0) < 0.8 && !broken
	return connected, connected && key.Float64(1) < 0.3
}

// losesRelayed reports whether a message takes a relay that its recipient does not reach. A sender that does not reach
// the relay uses the broker.
func (x *worker) losesRelayed(o *client.Out, to *workerNode) bool {
	shard, relayed := wire.RelayOf(&o.H).Shard()
	if !relayed {
		return false
	}
	sends, _ := x.node.reaches(shard)
	hears, _ := to.reaches(shard)
	if sends && !hears {
		x.w.counts.LostRelayed++
	}
	return sends && !hears
}

// heardFromOthers returns the most messages that the nodes of the worker's step need from other workers in one round.
func (x *worker) heardFromOthers() int {
	_, topology, _ := x.w.pipe.Spec.NewNetwork() // The job has compiled.
	most := 0
	for round := range uint64(topology.Period()) {
		others := map[int]bool{}
		for _, node := range x.todo.Ranks {
			for _, neighbour := range topology.In(round + 1).Neighbours[node] {
				if !slices.Contains(x.todo.Ranks, neighbour) {
					others[neighbour] = true
				}
			}
		}
		most = max(most, len(others))
	}
	return most
}

// checkHeld checks that the worker has never held more messages than its nodes need in one round. Both numbers are
// peaks over the life of the process, so both include the steps that a new rank assignment has aborted.
func (x *worker) checkHeld() {
	if held := x.session.Stats().PeersHeld; held > uint64(x.mostHeard) {
		x.w.fail("%s has held %d messages, and its nodes need at most %d in a round", x.name, held, x.mostHeard)
	}
}

// reassignAfterPush sometimes ends a worker while this one pushes. The nodes that have pushed must then compute their
// step again, because they have kept no messages for the others.
func (x *worker) reassignAfterPush() {
	w := x.w
	if !w.plan.hasLargeNodes() || w.plan.Faults.WorkerCrash == 0 || !w.bad(0.15) {
		return
	}
	w.counts.LateMoves++
	victim := w.workers[w.intn(len(w.workers))]
	if w.chance(0.5) {
		w.after(0, victim.fail)
	} else {
		w.after(0, victim.leave)
	}
}

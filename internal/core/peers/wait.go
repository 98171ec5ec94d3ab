package peers

import (
	"iter"
	"time"

	"tributary/comm/wire"
)

// maxBackoff is the longest pause between two probes, as a multiple of the retry interval.
const maxBackoff = 16

// wait is the round whose messages a worker's nodes lack. The zero value means that they lack none.
type wait struct {
	nodes        []int
	round        uint64
	since        time.Duration
	probed, next time.Duration // the time of the last probe, and the pause before the next
}

// Wait says that a node has lacked a neighbour's message of a round for some time.
type Wait struct {
	Node, Neighbour int
	Round           uint64
	For             time.Duration
}

// Receive returns the messages of a round from all neighbours of the given nodes, by node. They are read-only. If some
// are missing, ok is false, and the exchange asks for them until Receive succeeds or [Exchange.Cancel] is called.
func (e *Exchange) Receive(nodes []int, round uint64, now time.Duration) (messages map[int][]float32, ok bool) {
	if e.wait.round != round {
		e.wait = wait{round: round, since: now, probed: now, next: e.retry}
	}
	e.wait.nodes = nodes
	if _, waits := e.Waiting(now); waits {
		return nil, false
	}
	e.Cancel()
	messages = map[int][]float32{}
	for _, node := range nodes {
		for _, neighbour := range e.net.in(round).neighbours[node] {
			messages[neighbour] = e.lookup(neighbour, round).values
		}
	}
	return messages, true
}

// lookup returns a node's message of a round, or nil if the exchange does not have it.
func (e *Exchange) lookup(node int, round uint64) *message {
	return e.held[key{node, round}]
}

// Cancel ends the wait that an unsuccessful [Exchange.Receive] began.
func (e *Exchange) Cancel() { e.wait = wait{} }

// missing yields each waiting node with each neighbour whose message it lacks.
func (e *Exchange) missing() iter.Seq2[int, int] {
	return func(yield func(node, neighbour int) bool) {
		for _, node := range e.wait.nodes {
			for _, neighbour := range e.net.in(e.wait.round).neighbours[node] {
				if e.lookup(neighbour, e.wait.round) == nil && !yield(node, neighbour) {
					return
				}
			}
		}
	}
}

// Waiting returns the first message that the worker's nodes are waiting for. ok is false if there is none.
func (e *Exchange) Waiting(now time.Duration) (w Wait, ok bool) {
	for node, neighbour := range e.missing() {
		return Wait{node, neighbour, e.wait.round, now - e.wait.since}, true
	}
	return Wait{}, false
}

// Tick probes for overdue messages. The reply to a probe has no payload and travels behind the message, so only a
// message that was really lost is sent again.
func (e *Exchange) Tick(now time.Duration) []Out {
	e.outs = e.outs[:0]
	w := &e.wait
	if w.round == 0 || now-w.probed < w.next {
		return nil
	}
	w.probed, w.next = now, min(2*w.next, maxBackoff*e.retry)
	asked := map[int]bool{}
	for _, neighbour := range e.missing() {
		if to, ok := e.led.Member(neighbour); ok && to != e.me && !asked[neighbour] {
			asked[neighbour] = true
			e.signal(to.Worker, wire.AskPeer, key{neighbour, w.round}, 1)
		}
	}
	return e.outs
}

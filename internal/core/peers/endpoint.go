package peers

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// endpoint is the part that both kinds of exchange share. It follows the job's decisions, and knows which messages
// this worker may accept from which sender.
type endpoint struct {
	net   *Network
	led   *ledger.State
	retry time.Duration

	me       ledger.Member
	decided  uint64 // decisions that Update has seen
	timeline uint64
	view     uint64
	open     uint64          // the first step that is not known to have committed
	early    []*wire.Message // messages whose senders know more decisions than this worker
	wait     wait
	dropped  uint64
	outs     []Out
}

// Out is a message for the worker To. The caller adds the header fields that identify the job and the sender.
type Out struct {
	To   string
	H    wire.Header
	Tail []byte
}

// key names the message of a node in a round.
type key struct {
	node  int
	round uint64
}

// header returns the header of a message about k.
func (k key) header(kind wire.Kind) wire.Header {
	return wire.Header{Kind: kind, Rank: uint32(k.node), Step: k.round}
}

// Dropped returns the number of messages that were malformed, belonged to another step, or did not come from a
// neighbour's worker. Copies of a message that the exchange already has do not count.
func (e *endpoint) Dropped() uint64 { return e.dropped }

// isCurrent reports whether the endpoint has seen all decisions, and the worker's identity me.
func (e *endpoint) isCurrent(me ledger.Member) bool { return me == e.me && e.led.N == e.decided }

// follow takes over the latest decisions and the worker's identity. It reports whether the job has begun a new
// timeline, and whether nodes may have moved.
func (e *endpoint) follow(me ledger.Member) (rolledBack, moved bool) {
	rolledBack = e.led.Timeline != e.timeline
	moved = me != e.me || e.led.View != e.view
	e.me, e.decided, e.timeline, e.view = me, e.led.N, e.led.Timeline, e.led.View
	if rolledBack {
		e.open = 0
		e.wait = wait{}
	}
	return rolledBack, moved
}

func (e *endpoint) serves(worker ledger.Member, node int) bool {
	m, ok := e.led.Member(node)
	return ok && m == worker
}

// listenersOf returns the other workers that need the message k, each once.
func (e *endpoint) listenersOf(k key) (workers []ledger.Member) {
	for _, listener := range e.net.in(k.round).listeners[k.node] {
		if to, ok := e.led.Member(listener); ok && to != e.me && !slices.Contains(workers, to) {
			workers = append(workers, to)
		}
	}
	return workers
}

// namesMessage reports whether m names a node and a round.
func (e *endpoint) namesMessage(m *wire.Message) bool {
	return m.Rank < uint32(e.net.nodes) && m.Step != 0
}

// expected reports whether m belongs to the open step, or to the next one, which a neighbour may begin first, and
// whether it travels along an edge of the topology between the workers that serve the two nodes.
func (e *endpoint) expected(m *wire.Message) bool {
	if step := e.net.stepOf(m.Step); m.Timeline != e.led.Timeline || step < e.open || step > e.open+1 {
		return false
	}
	node, source, target := int(m.Rank), ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}, e.me
	if m.Kind == wire.AskPeer {
		source, target = target, source
	}
	return e.serves(source, node) && slices.ContainsFunc(e.net.in(m.Step).listeners[node], func(listener int) bool { return e.serves(target, listener) })
}

// postpone keeps a copy of m until this worker knows the decisions that its sender knew. There is room for one step's
// messages of all nodes. Beyond that the oldest is dropped, and requested again if it was needed.
func (e *endpoint) postpone(m *wire.Message) {
	if len(e.early) >= e.net.nodes*int(e.net.Stride) {
		e.early = slices.Delete(e.early, 0, 1)
		e.dropped++
	}
	e.early = append(e.early, wire.NewMessage(m.Header, slices.Clone(m.Tail), nil))
}

// takeEarly returns the postponed messages, and forgets them.
func (e *endpoint) takeEarly() []*wire.Message {
	early := e.early
	e.early = nil
	return early
}

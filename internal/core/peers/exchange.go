package peers

import (
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// Exchange is one worker's side of the messages between small nodes. It sends each message once to every worker that serves
// a node which needs it. It keeps all messages, sent or received, until their step commits, so that a worker that takes
// over a node can compute the open step again.
//
// The messages that a method returns are valid until the next call.
type Exchange struct {
	endpoint
	held map[key]*message
}

type message struct {
	values []float32
	sentTo []ledger.Member
}

// NewExchange returns the exchange of a worker that follows the job's decisions in led. retry is the shortest wait
// before it asks for a missing message.
func NewExchange(net *Network, led *ledger.State, retry time.Duration) *Exchange {
	return &Exchange{endpoint: endpoint{net: net, led: led, retry: retry}, held: map[key]*message{}}
}

// Update must be called after decisions were applied or the worker's identity me has changed. It frees the messages of
// committed steps, and sends the others to workers that have taken over a node which needs them.
func (e *Exchange) Update(me ledger.Member) []Out {
	e.outs = e.outs[:0]
	if e.isCurrent(me) {
		return nil
	}
	rolledBack, moved := e.follow(me)
	if rolledBack {
		clear(e.held)
	}
	e.reach(e.led.Next)
	for round := e.open*e.net.Stride + 1; moved && e.net.stepOf(round) == e.open; round++ {
		for node := range e.net.nodes {
			e.deliver(key{node, round})
		}
	}
	for _, m := range e.takeEarly() {
		e.handle(m)
	}
	return e.outs
}

// reach records that all steps before step have committed, and frees their messages.
func (e *Exchange) reach(step uint64) {
	if step > e.open {
		e.open = step
		maps.DeleteFunc(e.held, func(k key, _ *message) bool { return e.net.stepOf(k.round) < step })
	}
}

// Send takes the messages of the worker's nodes in a round, which the caller must not change afterwards. A message that
// was sent before, because the step is being computed again, is not sent twice.
func (e *Exchange) Send(nodes []int, round uint64, messages [][]float32) []Out {
	e.outs = e.outs[:0]
	e.reach(e.net.stepOf(round)) // The parameters of a step can arrive before the decision that commits the previous one.
	for i, node := range nodes {
		k := key{node, round}
		if e.held[k] == nil {
			e.held[k] = &message{values: messages[i]}
		}
		e.deliver(k)
	}
	return e.outs
}

// deliver sends a message of one of this worker's nodes to the workers that need it and were not sent it yet.
func (e *Exchange) deliver(k key) {
	m := e.held[k]
	if m == nil || !e.serves(e.me, k.node) {
		return
	}
	for _, to := range e.listenersOf(k) {
		if !slices.Contains(m.sentTo, to) {
			m.sentTo = append(m.sentTo, to)
			e.transmit(to.Worker, k)
		}
	}
}

func (e *Exchange) transmit(to string, k key) {
	tail := wire.Bytes32(e.held[k].values)
	e.outs = append(e.outs, Out{to, wire.Header{Kind: wire.Peer, Rank: uint32(k.node), Step: k.round, CRC: wire.Checksum(tail)}, tail})
}

// signal sends a message without a payload about the message k.
func (e *Exchange) signal(to string, kind wire.Kind, k key, probe uint8) {
	e.outs = append(e.outs, Out{To: to, H: wire.Header{Kind: kind, Rank: uint32(k.node), Step: k.round, Probe: probe}})
}

// Handle processes a message from another worker. It keeps no reference to m.
func (e *Exchange) Handle(m *wire.Message) []Out {
	e.outs = e.outs[:0]
	e.handle(m)
	return e.outs
}

func (e *Exchange) handle(m *wire.Message) {
	if !e.wellFormed(m) {
		e.dropped++
		return
	}
	if m.Known > e.led.N {
		e.postpone(m)
		return
	}
	if !e.expected(m) {
		e.dropped++
		return
	}
	k := key{int(m.Rank), m.Step}
	switch have := e.held[k] != nil; {
	case m.Kind == wire.Peer && !have:
		values, _ := decode(m.Tail, e.net.MessageLen) // wellFormed has checked the length.
		e.held[k] = &message{values: values}
	case m.Kind == wire.SentPeer && !have:
		e.signal(m.Worker, wire.AskPeer, k, 0)
	case m.Kind == wire.AskPeer && have && m.Probe != 0:
		e.signal(m.Worker, wire.SentPeer, k, 0)
	case m.Kind == wire.AskPeer && have:
		e.transmit(m.Worker, k)
	}
}

// wellFormed reports whether m names a node and a round, and has the intact payload that its kind requires.
func (e *Exchange) wellFormed(m *wire.Message) bool {
	if !e.namesMessage(m) {
		return false
	}
	if m.Kind == wire.Peer {
		return len(m.Tail) == 4*e.net.MessageLen && m.Sound()
	}
	return (m.Kind == wire.AskPeer || m.Kind == wire.SentPeer) && len(m.Tail) == 0
}

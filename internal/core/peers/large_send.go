package peers

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// This file has the side of a [LargeExchange] that holds messages.

// outgoing is the message of one of this worker's nodes in the current round.
type outgoing struct {
	key
	values    []float32
	value     pieces.Value // what travels; zero if no other worker listens
	packed    []byte       // the memory of value, if it is from the pool
	listeners []listener   // the workers that have not confirmed the message
}

type listener struct {
	worker    string
	at, pause time.Duration // The offer is repeated if the worker stays silent for pause after the time at.
}

func (e *LargeExchange) outgoing(k key) *outgoing {
	for _, x := range e.own {
		if x.key == k {
			return x
		}
	}
	return nil
}

// offer holds the message k, and offers it to the workers that need it.
func (e *LargeExchange) offer(k key, values []float32) {
	x := &outgoing{key: k, values: values}
	e.own = append(e.own, x)
	workers := e.listenersOf(k)
	if len(workers) == 0 {
		return
	}
	data := wire.Bytes32(values)
	if e.packing.leavesOut() {
		x.packed = e.packing.pack(e.pool.take(), data)
		data = x.packed
	}
	x.value = pieces.NewValue(data)
	for _, to := range workers {
		x.listeners = append(x.listeners, listener{to.Worker, e.cfg.Now(), e.retry})
		e.sendOffer(x, to.Worker)
	}
}

// sendOffer names the relay that this worker reaches at present. The offer itself takes the broker, which all workers
// reach.
func (e *LargeExchange) sendOffer(x *outgoing, worker string) {
	h := x.header(wire.SentPeer)
	wire.Offer(x.value.Ref).Put(&h)
	if shard, ok := e.cfg.Relays.Choose(x.node); ok {
		wire.RelayAt(shard).Offer(&h)
	}
	e.outs = append(e.outs, Out{To: worker, H: h})
}

// repeatOffers repeats the offers to silent listeners. That repairs the loss of an offer, of a confirmation, and of
// this worker's connection to the relay.
func (e *LargeExchange) repeatOffers() {
	now := e.cfg.Now()
	for _, x := range e.own {
		for i := range x.listeners {
			if l := &x.listeners[i]; now-l.at >= l.pause {
				l.at = now
				l.pause = min(2*l.pause, maxBackoff*e.retry)
				e.sendOffer(x, l.worker)
			}
		}
	}
}

// withdraw forgets the messages of this worker's nodes.
func (e *LargeExchange) withdraw() {
	for _, x := range e.own {
		e.pool.give(x.packed)
	}
	e.own = nil
}

// unconfirmed returns a node whose worker has not confirmed the message k. ok is false if there is none.
func (e *LargeExchange) unconfirmed(k key) (node int, ok bool) {
	x := e.outgoing(k)
	if x == nil || len(x.listeners) == 0 {
		return 0, false
	}
	for _, node := range e.net.in(k.round).listeners[k.node] {
		if m, _ := e.led.Member(node); m.Worker == x.listeners[0].worker {
			return node, true
		}
	}
	return 0, false
}

// handleRequest answers a request for a piece or a probe, or takes a confirmation.
func (e *LargeExchange) handleRequest(k key, m *wire.Message) {
	x := e.outgoing(k)
	if x == nil {
		return
	}
	i := slices.IndexFunc(x.listeners, func(l listener) bool { return l.worker == m.Worker })
	if i < 0 {
		return // The worker has confirmed the message, so the request is an old copy.
	}
	q, asks := wire.PieceRequestOf(&m.Header)
	if !asks {
		x.listeners = slices.Delete(x.listeners, i, i+1)
		return
	}
	reply, ok := x.value.Answer(q)
	if !ok {
		return // The repeated offer names the right value.
	}
	if q.Probe == 0 {
		e.moved = e.cfg.Now()
		x.listeners[i].at = e.moved
	}
	h := k.header(wire.Peer)
	wire.PieceReply(reply).Put(&h)
	wire.RelayOf(&m.Header).Put(&h) // The listener hears on the route of its request, and a probe must not overtake pieces.
	e.outs = append(e.outs, Out{m.Worker, h, reply.Data})
}

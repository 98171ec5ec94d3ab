package peers

import (
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/core/ledger"
)

// This file has the side of a [LargeExchange] that fetches messages.

// relayPatience, times the retry interval, is how long a transfer stays with a relay that both workers reach, and
// through which nothing arrives.
const relayPatience = 300

// incoming is a neighbour's message that was offered.
type incoming struct {
	from   string
	ref    pieces.Ref
	relay  wire.Relay // the one that the sender has named last
	failed bool       // The relay has carried nothing for too long.
	buffer []byte     // nil until the message is fetched
	values []float32  // nil until it is complete
}

// newReceiver returns a receiver for the current rank assignment. The listeners of a worker divide one total window
// among them, so that their pieces also fit into the sender's queue.
func (e *LargeExchange) newReceiver() *pieces.Receiver[key] {
	total := max(1, pieces.TotalWindow/e.mostListeners())
	return pieces.NewReceiver[key](pieces.Config{PieceLen: e.cfg.PieceLen, Total: total, Retry: e.retry})
}

// mostListeners returns the largest number of workers that listen to one worker in a round, and at least 1.
func (e *LargeExchange) mostListeners() int {
	most := 1
	for _, g := range e.net.cycle {
		listeners := map[ledger.Member]map[ledger.Member]bool{}
		for node := range e.net.nodes {
			from, _ := e.led.Member(node)
			if listeners[from] == nil {
				listeners[from] = map[ledger.Member]bool{}
			}
			for _, listener := range g.listeners[node] {
				if to, _ := e.led.Member(listener); to != from {
					listeners[from][to] = true
				}
			}
			most = max(most, len(listeners[from]))
		}
	}
	return most
}

// handleOffer notes an offer, or confirms again a message that has arrived.
func (e *LargeExchange) handleOffer(k key, m *wire.Message) {
	ref, _ := wire.OfferOf(&m.Header)
	x := e.offers[k]
	if e.Repeats(k.round) || x != nil && x.values != nil {
		e.confirm(k, m.Worker, ref, wire.NoRelay)
		return
	}
	if x == nil || x.ref != ref {
		e.dropOffers(func(other key) bool { return other == k })
		x = &incoming{from: m.Worker, ref: ref}
		e.offers[k] = x
	}
	was := e.routeOf(x)
	x.relay = wire.OfferedRelay(&m.Header)
	if p, ok := e.fetching.Progress(k); ok && e.cfg.Now()-max(p.Moved, e.moved) > relayPatience*e.retry {
		x.failed = true
	}
	if x.buffer != nil && e.routeOf(x) != was {
		e.fetching.ProbeNow()
	}
	e.fetch(k)
}

// fetch begins the transfer of the message k, if it is offered and belongs to the current round.
func (e *LargeExchange) fetch(k key) {
	if x := e.offers[k]; x != nil && x.buffer == nil && k.round == e.round {
		x.buffer = e.pool.take()
		e.fetching.Begin(k, x.ref, x.buffer[:e.packing.packed], e.cfg.Now())
	}
}

// routeOf returns the relay through which x can be requested now.
func (e *LargeExchange) routeOf(x *incoming) wire.Relay {
	if shard, ok := x.relay.Shard(); ok && !x.failed && e.cfg.Relays.Reaches(shard) {
		return x.relay
	}
	return wire.NoRelay
}

// request sends the requests and probes that are due.
func (e *LargeExchange) request() {
	for _, due := range e.fetching.Requests(e.cfg.Now()) {
		x := e.offers[due.Key]
		h := due.Key.header(wire.AskPeer)
		wire.PieceRequest(due.Request).Put(&h)
		e.routeOf(x).Put(&h)
		e.outs = append(e.outs, Out{To: x.from, H: h})
	}
}

// handleReply takes a piece, or the answer to a probe.
func (e *LargeExchange) handleReply(k key, m *wire.Message) {
	reply, intact := wire.PieceReplyOf(m)
	if !intact {
		e.dropped++
		return
	}
	if _, fetches := e.fetching.Progress(k); !fetches {
		return
	}
	if len(reply.Data) > 0 {
		e.moved = e.cfg.Now()
		e.received += uint64(len(reply.Data))
	}
	switch _, outcome := e.fetching.Take(k, reply, e.cfg.Now()); outcome {
	case pieces.Complete:
		x := e.offers[k]
		e.confirm(k, x.from, x.ref, e.routeOf(x))
		e.packing.unpack(x.buffer)
		x.values = wire.ViewFloat32s(x.buffer)
	case pieces.Mismatch: // The sender repeats its offer.
		e.dropOffers(func(other key) bool { return other == k })
	}
}

// confirm tells a worker that its message k has arrived.
func (e *LargeExchange) confirm(k key, worker string, ref pieces.Ref, route wire.Relay) {
	h := k.header(wire.AskPeer)
	wire.Offer(ref).Put(&h)
	route.Put(&h)
	e.outs = append(e.outs, Out{To: worker, H: h})
}

// lend moves the memory of a round's messages to e.lent, where no transfer can overwrite it.
func (e *LargeExchange) lend(round uint64) {
	for k, x := range e.offers {
		if k.round == round {
			e.lent = append(e.lent, x.buffer)
			delete(e.offers, k)
		}
	}
}

// dropOffers forgets the selected offers, and ends their transfers.
func (e *LargeExchange) dropOffers(selects func(key) bool) {
	e.fetching.DropIf(selects)
	for k, x := range e.offers {
		if selects(k) {
			e.pool.give(x.buffer)
			delete(e.offers, k)
		}
	}
}

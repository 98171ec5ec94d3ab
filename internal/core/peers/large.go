package peers

import (
	"errors"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/core/ledger"
)

// LargeExchange replaces [Exchange] for large nodes. A worker offers the messages of its nodes. Each listener fetches
// them in pieces when it has mixed the round before, and confirms them. A round is complete when the worker has its
// neighbours' messages, and its listeners have its own. The exchange therefore holds the messages of one round only,
// and every new rank assignment must start the open step again for all nodes (C19).
//
// The messages that a method returns are valid until the next call.
type LargeExchange struct {
	endpoint
	cfg     LargeConfig
	packing packing
	pool    bufferPool

	round    uint64 // the round whose messages are fetched; 0 until the first Send of a rank assignment
	mixing   bool   // Receive has returned the messages of round.
	own      []*outgoing
	offers   map[key]*incoming
	fetching *pieces.Receiver[key]
	lent     [][]byte      // the memory of the messages that Receive has returned
	moved    time.Duration // when a piece last arrived, or was requested from this worker
	received uint64        // bytes
}

// LargeConfig connects a [LargeExchange] to its worker.
type LargeConfig struct {
	Retry    time.Duration // the shortest wait before an offer is repeated, or a probe is sent
	PieceLen int           // in bytes; 0 means the usual length
	Now      func() time.Duration
	Relays   Relays
}

// Relays tells which servers can carry the pieces of messages. It names a server by one of its shards.
type Relays interface {
	// Choose returns the relay for the messages of one of this worker's nodes. ok is false if there is none.
	Choose(node int) (shard int, ok bool)
	// Reaches reports whether this worker has a direct connection to the server of a shard.
	Reaches(shard int) bool
}

// ErrRoundIsGone is returned if large nodes begin a round again within one rank assignment.
var ErrRoundIsGone = errors.New("large nodes keep no old messages, so a worker cannot repeat a round by itself")

// NewLargeExchange returns the exchange of a worker that follows the job's decisions in led.
func NewLargeExchange(net *Network, led *ledger.State, cfg LargeConfig) *LargeExchange {
	e := &LargeExchange{endpoint: endpoint{net: net, led: led, retry: cfg.Retry}, cfg: cfg, packing: net.packing(), offers: map[key]*incoming{}}
	e.pool.size = e.packing.whole
	e.fetching = e.newReceiver()
	return e
}

// Held returns the number of messages for which the exchange uses its own memory.
func (e *LargeExchange) Held() int { return e.pool.taken }

// Received returns the number of bytes that have arrived in pieces.
func (e *LargeExchange) Received() uint64 { return e.received }

// Update must be called after decisions were applied or the worker's identity me has changed. After a new rank
// assignment it forgets all messages.
func (e *LargeExchange) Update(me ledger.Member) []Out {
	e.outs = e.outs[:0]
	if e.isCurrent(me) {
		return nil
	}
	if rolledBack, moved := e.follow(me); rolledBack || moved {
		e.restart()
	}
	e.open = max(e.open, e.led.Next)
	for _, m := range e.takeEarly() {
		e.handle(m)
	}
	e.request()
	return e.outs
}

// restart forgets the open step. The caller may still be mixing, so the memory that it has been lent stays with it.
func (e *LargeExchange) restart() {
	e.Cancel()
	e.dropOffers(func(key) bool { return true })
	e.fetching = e.newReceiver()
	e.round = 0
	e.mixing = false
}

// Cancel ends a round that the caller has abandoned, and withdraws the offers of its nodes.
func (e *LargeExchange) Cancel() {
	e.wait = wait{}
	e.withdraw()
}

// Repeats reports whether a round has already been completed in this rank assignment, so that it cannot begin again.
func (e *LargeExchange) Repeats(round uint64) bool {
	return round < e.round || round == e.round && e.mixing
}

// Send offers the messages of the worker's nodes in a round. The caller must not change them until Receive has
// succeeded, or the round was cancelled.
func (e *LargeExchange) Send(nodes []int, round uint64, messages [][]float32) []Out {
	e.outs = e.outs[:0]
	e.open = max(e.open, e.net.stepOf(round)) // The parameters of a step can arrive before the decision that commits the previous one.
	e.begin(round)
	e.withdraw()
	for i, node := range nodes {
		e.offer(key{node, round}, messages[i])
	}
	e.request()
	return e.outs
}

// Receive returns the messages of a round from all neighbours of the given nodes, by node. They are read-only, and
// valid until Mixed or Send is called. ok is false while some are missing, or a listener lacks one from these nodes.
func (e *LargeExchange) Receive(nodes []int, round uint64, now time.Duration) (messages map[int][]float32, ok bool) {
	if e.wait.round != round {
		e.wait = wait{round: round, since: now}
	}
	e.wait.nodes = nodes
	if _, waits := e.Waiting(now); waits {
		return nil, false
	}
	messages = map[int][]float32{}
	for _, node := range nodes {
		for _, neighbour := range e.net.in(round).neighbours[node] {
			messages[neighbour] = e.lookup(key{neighbour, round})
		}
	}
	e.lend(round)
	e.mixing = true
	e.Cancel()
	return messages, true
}

// Mixed takes back the messages that Receive has returned, and begins to fetch the next round's messages into
// their memory. They then travel while the nodes compute.
func (e *LargeExchange) Mixed() []Out {
	e.outs = e.outs[:0]
	if e.mixing {
		e.begin(e.round + 1)
		e.request()
	}
	return e.outs
}

// begin makes round the one whose messages are fetched.
func (e *LargeExchange) begin(round uint64) {
	for _, b := range e.lent {
		e.pool.give(b)
	}
	e.lent = nil
	e.round = round
	e.mixing = false
	e.dropOffers(func(k key) bool { return k.round < round })
	for node := range e.net.nodes {
		e.fetch(key{node, round})
	}
}

// lookup returns the message k, or nil if the exchange does not have all of it.
func (e *LargeExchange) lookup(k key) []float32 {
	if x := e.outgoing(k); x != nil {
		return x.values
	}
	if x := e.offers[k]; x != nil {
		return x.values
	}
	return nil
}

// Waiting returns the first neighbour whose message the worker's nodes lack, or else the first that lacks one of
// theirs. The wait counts from the latest piece that has moved. ok is false if there is none.
func (e *LargeExchange) Waiting(now time.Duration) (w Wait, ok bool) {
	w = Wait{Round: e.wait.round, For: now - max(e.wait.since, e.moved)}
	for _, w.Node = range e.wait.nodes {
		for _, w.Neighbour = range e.net.in(w.Round).neighbours[w.Node] {
			if e.lookup(key{w.Neighbour, w.Round}) == nil {
				return w, true
			}
		}
	}
	for _, w.Node = range e.wait.nodes {
		if w.Neighbour, ok = e.unconfirmed(key{w.Node, w.Round}); ok {
			return w, true
		}
	}
	return Wait{}, false
}

// Tick repeats the offers that have had no answer, and probes for overdue pieces.
func (e *LargeExchange) Tick(time.Duration) []Out {
	e.outs = e.outs[:0]
	e.repeatOffers()
	e.request()
	return e.outs
}

// Handle processes a message from another worker. It keeps no reference to m.
func (e *LargeExchange) Handle(m *wire.Message) []Out {
	e.outs = e.outs[:0]
	e.handle(m)
	e.request()
	return e.outs
}

func (e *LargeExchange) handle(m *wire.Message) {
	k := key{int(m.Rank), m.Step}
	switch current := m.Timeline == e.led.Timeline && m.View == e.led.View; {
	case !e.wellFormed(m):
		e.dropped++
	case !current && m.Known > e.led.N && m.Kind != wire.Peer: // A piece answers a request of the same assignment.
		e.postpone(m)
	case !current, e.net.stepOf(k.round) < e.open: // Its step has begun again, or has committed.
	case !e.expected(m):
		e.dropped++
	case m.Kind == wire.AskPeer:
		e.handleRequest(k, m)
	case m.Kind == wire.SentPeer:
		e.handleOffer(k, m)
	default:
		e.handleReply(k, m)
	}
}

// wellFormed reports whether m names a message of the right length, and has a payload only if its kind does.
func (e *LargeExchange) wellFormed(m *wire.Message) bool {
	ref, _ := wire.OfferOf(&m.Header)
	if !e.namesMessage(m) || ref.Len != uint64(e.packing.packed) {
		return false
	}
	return m.Kind == wire.Peer || (m.Kind == wire.AskPeer || m.Kind == wire.SentPeer) && len(m.Tail) == 0
}

package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/peers"
	"tributary/internal/core/protocol"
)

// This file connects a session to the exchange of a decentralized job, whose ranks are nodes.

// nodeSet exchanges the messages of the session's nodes with their neighbours.
type nodeSet struct {
	*core
	ranks *rankSet

	exchange  exchange             // nil unless the job is decentralized
	large     *peers.LargeExchange // the same exchange if the nodes are large, and otherwise nil
	completed uint64               // the latest round of the current work that the nodes have completed, or 0
	refusal   error                // why SendRound has discarded the messages of the current work
}

// exchange is a [peers.Exchange] or a [peers.LargeExchange].
type exchange interface {
	Update(me ledger.Member) []peers.Out
	Send(nodes []int, round uint64, messages [][]float32) []peers.Out
	Receive(nodes []int, round uint64, now time.Duration) (messages map[int][]float32, ok bool)
	Handle(m *wire.Message) []peers.Out
	Tick(now time.Duration) []peers.Out
	Cancel()
	Waiting(now time.Duration) (w peers.Wait, ok bool)
	Dropped() uint64
}

// SendRound returns the messages that carry what the nodes of w tell their neighbours in a round. messages has one
// entry for each of w.Ranks, which the caller must not change afterwards. It may change the messages of large
// nodes once [Session.ReceiveRound] has returned messages or an error.
func (s *Session) SendRound(w *Work, round uint64, messages [][]float32, now time.Duration) []Out {
	s.beginCall(now)
	s.nodes.sendRound(w, round, messages, s.computes(w))
	return s.outs
}

// sendRound sends the messages of a round if w is current, and otherwise records that they were discarded.
func (n *nodeSet) sendRound(w *Work, round uint64, messages [][]float32, current bool) {
	switch {
	case !current:
		n.refusal = ErrNotMine
	case n.large != nil && n.large.Repeats(round):
		n.refusal = peers.ErrRoundIsGone
	default:
		n.refusal = nil
		n.toPeers(n.exchange.Send(w.Ranks, round, messages))
	}
}

// open creates the exchange if the job is decentralized.
func (n *nodeSet) open() {
	switch network := n.plan.Network; {
	case network == nil:
	case network.Large:
		n.large = peers.NewLargeExchange(network, &n.led.State, peers.LargeConfig{Retry: n.cfg.Retry, PieceLen: n.plan.PieceLen,
			Now: func() time.Duration { return n.now }, Relays: relays{n.core}})
		n.exchange = n.large
	default:
		n.exchange = peers.NewExchange(network, &n.led.State, n.cfg.Retry)
	}
}

// tick runs the timers of the exchange.
func (n *nodeSet) tick() {
	if n.exchange != nil {
		n.toPeers(n.exchange.Tick(n.now))
	}
}

// handle handles a message from another worker's nodes.
func (n *nodeSet) handle(m *wire.Message) {
	if n.exchange != nil {
		n.toPeers(n.exchange.Handle(m))
	}
}

// ReceiveRound returns the messages of a round from all neighbours of the nodes of w, by node, or nil until all have
// arrived. After [ErrNotMine] the caller must abandon w and take work again. The messages of large nodes are valid
// until [Session.FinishRound] or the next SendRound.
func (s *Session) ReceiveRound(w *Work, round uint64, now time.Duration) (map[int][]float32, error) {
	// A worker may gain a node and lose it again within a round. Its neighbours then lack the round's messages.
	if !s.computes(w) {
		return nil, fmt.Errorf("round %d: %w", round, ErrNotMine)
	}
	if s.nodes.refusal != nil {
		return nil, fmt.Errorf("round %d: %w", round, s.nodes.refusal)
	}
	messages, ok := s.nodes.exchange.Receive(w.Ranks, round, now)
	if ok {
		s.stats.Rounds++
		s.nodes.completed = round
	}
	return messages, nil
}

// FinishRound tells the session that the nodes have mixed the messages that ReceiveRound has returned. Large nodes then
// fetch the next round's messages while they compute. It returns the messages to send.
func (s *Session) FinishRound(now time.Duration) []Out {
	s.beginCall(now)
	if n := &s.nodes; n.large != nil {
		n.toPeers(n.large.Mixed())
	}
	return s.outs
}

// computes reports whether w has exactly the nodes that this worker must still compute in the open step. A worker's
// nodes advance together, so it starts the step again when it gains one: the others may be waiting for that node.
func (s *Session) computes(w *Work) bool {
	if s.nodes.exchange == nil {
		return false
	}
	ok := s.Err() == nil && w.Step >= s.led.Next && !(s.led.Stopped && w.Step >= s.led.StopAt) &&
		!slices.ContainsFunc(w.Ranks, func(rank int) bool { return !s.Wants(w, rank) })
	for _, r := range s.ranks.served {
		ok = ok && (r.issued || r.known && r.next > w.Step)
	}
	if !ok {
		s.nodes.exchange.Cancel()
	}
	return ok
}

// restart withdraws all nodes, and reports whether their next steps are known, so that they can start together.
// It moves a node past steps that committed while another worker served it, because their messages are gone.
func (n *nodeSet) restart() bool {
	n.exchange.Cancel()
	n.refusal = nil
	n.completed = 0
	ready := true
	for _, r := range n.ranks.served {
		r.withdraw()
		if r.known && r.next < n.led.Next {
			r.continueAt(n.led.Next, false)
		}
		ready = ready && r.known
	}
	return ready
}

// updateExchange tells the exchange, if the job has one, about new decisions and the worker's incarnation.
func (n *nodeSet) updateExchange() {
	if n.exchange != nil {
		n.toPeers(n.exchange.Update(n.member()))
	}
}

func (n *nodeSet) toPeers(outs []peers.Out) {
	for _, o := range outs {
		h, own := o.H, n.header(o.H.Kind)
		h.Job, h.Submission, h.Worker, h.Incarnation = own.Job, own.Submission, own.Worker, own.Incarnation
		h.Timeline, h.View, h.Known = own.Timeline, own.View, n.led.N
		n.outs = append(n.outs, Out{Peer: o.To, H: h, Tail: o.Tail})
		n.stats.PeerBytesOut += uint64(len(o.Tail))
	}
	n.stats.PeerDropped = n.exchange.Dropped()
	if n.large != nil {
		n.stats.PeerBytesIn = n.large.Received()
		n.stats.PeersHeld = max(n.stats.PeersHeld, uint64(n.large.Held()))
	}
}

// describe adds to the heartbeat h how far the worker's nodes are, which neighbour they wait for, and how many
// messages they dropped.
func (n *nodeSet) describe(h *wire.Header) {
	if n.exchange == nil {
		return
	}
	report := wire.NodeWait{Dropped: n.exchange.Dropped(), Completed: n.completed}
	if w, ok := n.exchange.Waiting(n.now); ok {
		report.Node, report.Neighbour, report.Round, report.Waited = w.Node, w.Neighbour, w.Round, w.For
	}
	report.Put(h)
}

// stalledAfter is how long no piece must have moved before the wait of large nodes is worth a message.
const stalledAfter = 3 * time.Second

// neighbourWait reports whether the worker's nodes wait for a neighbour, and describes that. The text is empty while
// the transfers of large nodes advance.
func (n *nodeSet) neighbourWait(now time.Duration) (text string, waits bool) {
	if n.exchange == nil {
		return "", false
	}
	w, waits := n.exchange.Waiting(now)
	if !waits || n.large != nil && w.For < stalledAfter {
		return "", waits
	}
	m, _ := n.led.Member(w.Neighbour)
	return fmt.Sprintf("round %d: %s", w.Round, protocol.NeighbourWait(w.Node, n.cfg.Worker, w.Neighbour, m.Worker)), true
}

// checkMixed returns an error if c cannot be the result of a node's rounds, because the servers would store it as the
// node's parameters. A caller that has mixed the messages itself shows that by pushing the node's state.
func (n *nodeSet) checkMixed(c *Contribution) error {
	if n.exchange == nil || c.Null || n.ranks.issuedFor(c.Rank, c.Step) == nil {
		return nil
	}
	network := n.plan.Network
	if n.completed >= (c.Step+1)*network.Stride || len(c.State) == 4*network.StateLen {
		return nil
	}
	return fmt.Errorf("job %q is decentralized, so node %d pushes its parameters and not a gradient: "+
		"call Worker.RunRounds and push the step's result, or let worker.ServeNodes do both", n.cfg.Job, c.Rank)
}

// checkNode reports a node whose training has diverged to the coordinator, which halts the job.
func (v *validator) checkNode(c *Contribution) error {
	if badScalar(c) == "" && wire.FirstNonFinite(c.Grad) < 0 {
		return nil
	}
	return v.reportBad(c.Rank, c.Step, fmt.Sprintf("round %d: the parameters or the loss of node %d are not finite: want a smaller decentralized.local.lr",
		v.updateCount(c.Step+1), c.Rank))
}

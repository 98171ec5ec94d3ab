package client

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// This file sends the application state of each contribution to the shard that stores it. A short head without a body
// travels in one message. Any other state is offered, and the shard requests the parts that it lacks in pieces.

// pushedState is the application state of a contribution in flight.
type pushedState struct {
	parts  [wire.NumStateParts]pieces.Value
	served [wire.NumStateParts]uint64 // the end of the highest piece that was sent
}

func newPushedState(c *Contribution) pushedState {
	var x pushedState
	x.parts[wire.StateHead] = pieces.NewValue(c.State)
	x.parts[wire.StateBody] = pieces.NewValue(c.StateBody)
	return x
}

func (x *pushedState) offer() wire.OfferedState {
	return wire.OfferedState{x.parts[wire.StateHead].Ref, x.parts[wire.StateBody].Ref}
}

// isOffered reports whether c's state travels in pieces.
func (c *core) isOffered(x *Contribution) bool {
	return len(x.StateBody) > 0 || c.plan.InPieces(len(x.State))
}

// checkState returns an error if c's state cannot travel. A state that exceeds the memory budget also halts the job,
// because every other worker would fail in the same way.
func (p *pushes) checkState(c *Contribution) error {
	if !p.plan.RankState || !p.isOffered(c) {
		return nil
	}
	n := len(c.State) + len(c.StateBody)
	if err := p.plan.CheckStateLen(int64(n)); err != nil {
		err = fmt.Errorf("%s, step %d: %w", p.led.Round.Who(c.Rank), p.updateCount(c.Step), err)
		p.validator.haltJob(c.Rank, c.Step, wire.ErrTooLarge, fmt.Sprintf("worker %s: %v", p.cfg.Worker, err))
		p.err = fmt.Errorf("%w: %w", ErrHalted, err)
		return p.err
	}
	return nil
}

// pushState sends the state of the new contribution c. If a short state is unchanged, it sends only its fingerprint; a
// shard that holds a different state then requests the whole.
func (rs *rankSet) pushState(r *rankState, c *contribution) {
	c.pushed = newPushedState(&c.Contribution)
	before := r.state
	r.state = c.pushed.offer()
	if r.state != before || len(c.State) == 0 || rs.plan.Clients > 0 || rs.isOffered(&c.Contribution) {
		rs.sendState(c)
		return
	}
	h := rs.stateHeader(wire.State, c)
	wire.SameStateFor(before[wire.StateHead]).Put(&h)
	rs.toShard(rs.keeper(c.Rank), h, nil)
}

// sendState sends c's state, or its offer.
func (rs *rankSet) sendState(c *contribution) {
	h, payload := rs.stateHeader(wire.State, c), c.State
	if rs.isOffered(&c.Contribution) {
		h.Kind, payload = wire.OfferState, c.pushed.offer().Payload()
		wire.Copies{Likely: rs.takesClaims(c.Step) && !rs.isNear(rs.keeper(c.Rank))}.Put(&h)
	}
	h.CRC = wire.Checksum(payload)
	rs.toShard(rs.keeper(c.Rank), h, payload)
}

func (rs *rankSet) stateHeader(kind wire.Kind, c *contribution) wire.Header {
	h := rs.header(kind)
	h.Rank, h.Step = uint32(c.Rank), c.Step+1
	return h
}

// hasStateOf reports whether the request m is about c's state.
func (c *contribution) hasStateOf(m *wire.Message) bool {
	return c.Rank == int(m.Rank) && c.Step+1 == m.Step
}

// handleAskState sends the state that a shard asks for, if its contribution is in flight.
func (p *pushes) handleAskState(m *wire.Message) {
	for _, c := range p.flight.of(int(m.Rank)) {
		if c.hasStateOf(m) && !p.defersState(c) {
			p.ranks.sendState(c)
		}
	}
}

// handleAskStatePiece sends the piece that a shard asks for, or tells it that the state is no longer in flight.
func (p *pushes) handleAskStatePiece(m *wire.Message) {
	part, exists := wire.StatePartOf(&m.Header)
	q, ok := wire.PieceRequestOf(&m.Header)
	if !ok || !exists {
		return
	}
	h := p.header(wire.StatePiece)
	h.Rank, h.Step, h.Code = m.Rank, m.Step, wire.ErrGone
	reply := pieces.Reply{Ref: q.Ref}
	for _, c := range p.flight.of(int(m.Rank)) {
		if answer, ok := c.pushed.parts[part].Answer(q); ok && c.hasStateOf(m) {
			reply, h.Code = answer, wire.OK
			c.pushed.served[part] = max(c.pushed.served[part], reply.At+uint64(len(reply.Data)))
		}
	}
	if answer, ok := p.answerFromShares(m.Step, q); ok {
		reply, h.Code = answer, wire.OK
	}
	part.Put(&h)
	wire.PieceReply(reply).Put(&h)
	p.toShard(int(m.Shard), h, reply.Data)
	p.partial = true
}

// checkStateUnchanged handles a shard's report that a state has arrived with another checksum. It ends the session if the
// application has changed that state, because no repetition could succeed.
func (p *pushes) checkStateUnchanged(m *wire.Message) {
	for _, c := range p.flight.of(int(m.Rank)) {
		if !c.hasStateOf(m) || !p.isOffered(&c.Contribution) {
			continue
		}
		if now := newPushedState(&c.Contribution); now.offer() != c.pushed.offer() {
			p.err = fmt.Errorf("rank %d, step %d: its state changed while it was sent: give each push a new slice, or wait for Contribution.Free",
				c.Rank, p.updateCount(c.Step))
		}
	}
}

// describeUpload describes the first state of which the session has sent some pieces but not all, or returns "".
func (p *pushes) describeUpload() string {
	for _, c := range p.flight.all {
		for part, sent := range c.pushed.served {
			if total := c.pushed.parts[part].Ref.Len; 0 < sent && sent < total {
				return p.describeTransfer("sending", c.Rank, sent, total)
			}
		}
	}
	return ""
}

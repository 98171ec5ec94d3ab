package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/optim"
)

// isOfAbortedAttempt reports whether m acknowledges a push to an earlier attempt at its round or step, which the shard drops.
func (p *pushes) isOfAbortedAttempt(m *wire.Message) bool {
	return (p.plan.Clients > 0 || p.plan.Anew) && int(m.Rank) < len(p.led.Since) && m.View < p.led.Since[m.Rank]
}

// handleAck passes a shard's acknowledgement or refusal to the part that it concerns.
func (s *Session) handleAck(m *wire.Message) {
	s.pushes.updateCredit(m)
	switch {
	case m.Point != optim.Train:
		s.pulls.handleEvalRefusal(m)
	case m.Code == wire.ErrGone && m.Role == role.Residual:
		s.encoder.zeroResidual(m)
	case m.Code == wire.ErrGone: // The shard no longer holds the requested version.
		s.ranks.forgetSteps()
		s.pulls.dropIncomplete()
	case m.Code == wire.OK, m.Code == wire.ErrDuplicate:
		s.pushes.handleAccepted(m)
	default:
		s.pushes.handleRefusal(m)
	}
}

// updateCredit takes the flow-control window that the acknowledgement m grants, if it grants one.
func (p *pushes) updateCredit(m *wire.Message) {
	if n := int(m.Credit); n > 0 {
		p.credit[m.Shard] = min(n, p.plan.Window)
	}
}

// isNamedBy reports whether m is about c's rank and step.
func (c *contribution) isNamedBy(m *wire.Message) bool {
	return c.Rank == int(m.Rank) && c.Step == m.Step
}

// handleAccepted records that a shard has staged or applied a chunk.
func (p *pushes) handleAccepted(m *wire.Message) {
	for _, c := range p.flight.of(int(m.Rank)) {
		if c.isNamedBy(m) && int(m.Chunk) < len(c.state) {
			if m.Code == wire.ErrDuplicate {
				p.pulls.expectNoAnswers(c)
			}
			if m.Level != wire.LevelStaged {
				p.mark(c, int(m.Chunk), done)
			} else if !p.isOfAbortedAttempt(m) && c.noteStaged(m) {
				p.mark(c, int(m.Chunk), safe)
			}
			return
		}
	}
}

// handleRefusal handles an acknowledgement with an error code. Unless it ends the session or the contribution, the
// repair timer retries.
func (p *pushes) handleRefusal(m *wire.Message) {
	switch m.Code {
	case wire.ErrLate: // no shard needs the contribution any more
		if p.plan.Lag > 0 && m.Step >= p.ranks.closing { // it may count in the next step, as the commit decision will show
			p.led.NoteMissing()
			p.fetchDecisions()
			return
		}
		for _, c := range p.flight.of(int(m.Rank)) {
			if c.isNamedBy(m) && !c.counted {
				p.flight.markLate(c)
			}
		}
	case wire.ErrStaleView, wire.ErrNotInView, wire.ErrStaleInc, wire.ErrStaleTimeline, wire.ErrStaleEpoch, wire.ErrReadOnly, wire.ErrHalted:
		p.led.NoteMissing()
		p.fetchDecisions()
	case wire.ErrNotFinite:
		p.err = p.validator.reportBad(int(m.Rank), m.Step, m.Text)
	case wire.ErrBadShape, wire.ErrBadEncoding, wire.ErrTooLarge:
		p.err = fmt.Errorf("shard %d refused rank %d, step %d: %w", m.Shard, m.Rank, p.updateCount(m.Step), m.Header.Err())
	case wire.ErrBadCRC:
		p.checkStateUnchanged(m)
	case wire.ErrAhead:
		// The shard has not yet seen the decision that assigned the rank to this worker. It soon will, so retry after
		// the shortest delay.
		for _, c := range p.flight.of(int(m.Rank)) {
			if c.isNamedBy(m) && c.again == 0 {
				c.again = p.now + p.cfg.Retry
			}
		}
	case wire.ErrBusy: // the shard may suggest an earlier retry
		for _, c := range p.flight.of(int(m.Rank)) {
			if p.plan.Tickets > 0 && c.isNamedBy(m) {
				c.wait = min(c.wait, time.Duration(m.RetryMillis)*time.Millisecond)
			}
		}
	}
}

// markHeldBefore records that every shard has rank's contributions before step. They may only be staged so far, except
// in an asynchronous job, where they are applied.
func (p *pushes) markHeldBefore(rank int, step uint64) {
	have := safe
	if p.async() {
		have = done
	}
	for _, c := range p.flight.of(rank) {
		if c.Step < step {
			for ci := range c.state {
				p.mark(c, ci, have)
			}
		}
	}
}

// noteStaged records the acknowledgement m and reports whether every role of its chunk is now staged. Each role is a
// separate message, which may be lost independently.
func (c *contribution) noteStaged(m *wire.Message) bool {
	i := slices.Index(c.roles, m.Role)
	if i < 0 {
		return false
	}
	c.acked[m.Chunk] |= 1 << i
	return c.acked[m.Chunk] == 1<<len(c.roles)-1
}

// mark advances the delivery state of a pushed chunk to the state to. It never moves the state backwards.
func (p *pushes) mark(c *contribution, chunk int, to chunkState) {
	k := p.shardOf(chunk)
	was := c.state[chunk]
	if was >= to {
		return
	}
	if was == inFlight {
		c.out[k]--
	}
	c.state[chunk] = to
	c.probes.forget()
	c.since, c.wait = p.now, p.pulls.retryDelay()
	if to == done {
		c.left--
		p.flight.hasEnded = p.flight.hasEnded || c.left == 0
		p.encoder.recycle(c, chunk)
	}
}

// markIncluded marks chunk ci as applied in each in-flight contribution that version m.Step must include: those of earlier
// steps, unless their step could commit without them.
func (p *pushes) markIncluded(m *wire.Message, ci int) {
	if p.async() {
		return
	}
	for _, c := range p.flight.all {
		if c.Step < m.Step && (!p.plan.Shrink || c.counted) {
			p.mark(c, ci, done)
		}
	}
}

// handleArrived handles a shard's report of which chunks of a contribution it holds and which it is done with. It marks the
// latter done, resends chunks that were sent before the probe and are missing, and, unless the job streams, marks held
// chunks that are still in flight as safe.
func (p *pushes) handleArrived(m *wire.Message) {
	rg := p.ranges[m.Shard]
	n := (rg.Len() + 7) / 8
	c := p.flight.find(int(m.Rank), m.Step)
	if c == nil || len(m.Tail) != 2*n {
		return
	}
	c.probes.noteAnswer(int(m.Shard))
	for ci := rg.Lo; ci < rg.Hi; ci++ {
		at, bit := (ci-rg.Lo)/8, byte(1)<<((ci-rg.Lo)%8)
		switch {
		case m.Tail[n+at]&bit != 0:
			p.mark(c, ci, done)
		case c.state[ci] == unsent || c.sent[ci] >= m.Seq:
		case m.Tail[at]&bit == 0:
			p.resend(c, ci)
			p.resendMean(c, ci, m.Seq)
		case !p.plan.Streaming && c.state[ci] == inFlight:
			p.mark(c, ci, safe) // the acknowledgement was lost, and with it the credit
		}
	}
}

// resend repeats the push of a chunk that a shard lacks.
func (p *pushes) resend(c *contribution, chunk int) {
	if c.state[chunk] != done {
		p.stats.Repushed++
	}
	p.requeue(c, chunk)
}

// requeue schedules a chunk to be sent again. A repeated claim carries its values, so no step waits for them for ever.
func (p *pushes) requeue(c *contribution, chunk int) {
	if c.state[chunk] == done {
		return
	}
	c.claims.addValues(chunk)
	c.forgetScreened(chunk)
	k := p.shardOf(chunk)
	if c.state[chunk] == inFlight {
		c.out[k]--
	}
	c.state[chunk] = unsent
	c.acked[chunk] = 0
	c.sentBelow = min(c.sentBelow, chunk)
	p.flight.noteUnsent()
	c.probes.forget()
	c.next[k] = min(c.next[k], chunk)
}

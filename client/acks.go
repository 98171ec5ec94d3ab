package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/optim"
	"tributary/role"
)

// isOfAbortedAttempt reports whether m acknowledges a push to an earlier attempt at its round, which the shard drops.
func (s *Session) isOfAbortedAttempt(m *wire.Message) bool {
	return s.plan.Clients > 0 && int(m.Rank) < len(s.led.Since) && m.View < s.led.Since[m.Rank]
}

func (s *Session) acked(m *wire.Message) {
	if n := int(m.Credit); n > 0 {
		s.credit[m.Shard] = min(n, s.plan.Window)
	}
	if m.Point != optim.Train {
		s.evalRefused(m)
		return
	}
	if m.Role == role.Residual && m.Code == wire.ErrGone {
		s.noResidual(m)
		return
	}
	switch m.Code {
	case wire.OK, wire.ErrDuplicate:
	case wire.ErrLate: // no shard needs the contribution any more
		if s.plan.Lag > 0 && m.Step >= s.closing { // it may count in the next step, as the commit decision will show
			s.led.NoteMissing()
			s.fetchDecisions()
			return
		}
		for _, c := range s.flight {
			c.late = c.late || c.Rank == int(m.Rank) && c.Step == m.Step && !c.counted
		}
		return
	case wire.ErrGone:
		// The shard no longer holds the requested version, so query each rank's next step again.
		for _, r := range s.ranks {
			r.known = false
		}
		// The download for an evaluation stays, because it would begin again at once and be refused again. The
		// decisions that this worker has yet to receive end that evaluation.
		model, due := s.dueEvaluation()
		for i := range s.vers {
			if v := &s.vers[i]; v.left > 0 && (!due || v.v != model.Step) {
				v.used = false
			}
		}
		return
	case wire.ErrStaleView, wire.ErrNotInView, wire.ErrStaleInc, wire.ErrStaleTimeline, wire.ErrStaleEpoch, wire.ErrReadOnly, wire.ErrHalted:
		s.led.NoteMissing()
		s.fetchDecisions()
		return
	case wire.ErrNotFinite:
		s.err = s.reportBad(int(m.Rank), m.Step, m.Text)
		return
	case wire.ErrBadShape, wire.ErrBadEncoding, wire.ErrTooLarge:
		s.err = fmt.Errorf("shard %d refused rank %d, step %d: %w", m.Shard, m.Rank, s.updateCount(m.Step), m.Err())
		return
	case wire.ErrAhead:
		// The shard has not yet seen the decision that assigned the rank to this worker. It soon will, so retry after
		// the shortest delay.
		for _, c := range s.flight {
			if c.Rank == int(m.Rank) && c.Step == m.Step && c.again == 0 {
				c.again = s.now + s.cfg.Retry
			}
		}
		return
	default:
		for _, c := range s.flight { // the repair timer retries, sooner if the shard suggests it
			if m.Code == wire.ErrBusy && s.plan.Tickets > 0 && c.Rank == int(m.Rank) && c.Step == m.Step {
				c.wait = min(c.wait, time.Duration(m.RetryMillis)*time.Millisecond)
			}
		}
		return
	}
	for _, c := range s.flight {
		if c.Rank == int(m.Rank) && c.Step == m.Step && int(m.Chunk) < len(c.state) {
			if m.Level != wire.LevelStaged {
				s.mark(c, int(m.Chunk), done)
			} else if !s.isOfAbortedAttempt(m) && s.allStaged(c, m) {
				s.mark(c, int(m.Chunk), safe)
			}
			return
		}
	}
}

// allStaged records the acknowledgement m and reports whether every role of its chunk is now staged. Each role is a
// separate message, which may be lost independently.
func (s *Session) allStaged(c *contribution, m *wire.Message) bool {
	i := slices.Index(c.roles, m.Role)
	if i < 0 {
		return false
	}
	c.acked[m.Chunk] |= 1 << i
	return c.acked[m.Chunk] == 1<<len(c.roles)-1
}

// mark advances the delivery state of a pushed chunk to the state to. It never moves the state backwards.
func (s *Session) mark(c *contribution, chunk int, to chunkState) {
	k := s.shardOf(chunk)
	was := c.state[chunk]
	if was >= to {
		return
	}
	if was == inFlight {
		c.out[k]--
	}
	c.state[chunk] = to
	c.since, c.wait = s.now, s.retryDelay()
	if to == done {
		c.left--
		s.recycle(c, chunk)
	}
}

func (s *Session) shardOf(chunk int) int { return shardOf(s.ranges, chunk) }

// contains marks chunk ci as applied in each in-flight contribution that version m.Step must include: those of earlier
// steps, unless their step could commit without them.
func (s *Session) contains(m *wire.Message, ci int) {
	if s.async() {
		return
	}
	for _, c := range s.flight {
		if c.Step < m.Step && (!s.plan.Shrink || c.counted) {
			s.mark(c, ci, done)
		}
	}
}

// arrived handles a shard's report of which chunks of a contribution it holds and which it is done with. It marks the
// latter done, resends chunks that were sent before the probe and are missing, and, unless the job streams, marks held
// chunks that are still in flight as safe.
func (s *Session) arrived(m *wire.Message) {
	rg := s.ranges[m.Shard]
	n := (rg.Len() + 7) / 8
	i := slices.IndexFunc(s.flight, func(c *contribution) bool { return c.Rank == int(m.Rank) && c.Step == m.Step })
	if i < 0 || len(m.Tail) != 2*n {
		return
	}
	c := s.flight[i]
	for ci := rg.Lo; ci < rg.Hi; ci++ {
		at, bit := (ci-rg.Lo)/8, byte(1)<<((ci-rg.Lo)%8)
		switch {
		case m.Tail[n+at]&bit != 0:
			s.mark(c, ci, done)
		case c.state[ci] == unsent || c.sent[ci] >= m.Seq:
		case m.Tail[at]&bit == 0:
			s.resend(c, ci)
			s.resendMean(c, ci, m.Seq)
		case !s.plan.Streaming && c.state[ci] == inFlight:
			s.mark(c, ci, safe) // the acknowledgement was lost, and with it the credit
		}
	}
}

func (s *Session) resend(c *contribution, chunk int) {
	if c.state[chunk] == done {
		return
	}
	k := s.shardOf(chunk)
	if c.state[chunk] == inFlight {
		c.out[k]--
	}
	c.state[chunk], c.acked[chunk] = unsent, 0
	c.next[k] = min(c.next[k], chunk)
	s.stats.Repushed++
}

package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
)

// stopping tracks the progress of a requested stop.
type stopping struct {
	wanted  bool
	why     string
	move    bool          // the job will resume automatically
	at      uint64        // the step before which the job is to stop
	lead    uint64        // extra steps added to the target, doubled whenever a shard has already passed it
	raised  uint64        // number of the hold at which lead was last doubled
	hold    hold          // what shards are asked to promise
	sent    time.Duration // when they were last asked; 0: not yet
	since   time.Duration // when the job began to wait for the step of a decided stop; 0: it does not
	givenUp bool          // it no longer waits for its workers, and stops in place
	asked   bool          // an operator has asked for a stop in this timeline
	back    bool          // the operator has given up the steps since the latest checkpoint
	// fence is the highest decision number at which a stop may still be committed that this or an earlier coordinator
	// proposed on the basis of the shards' promises. No new promises are requested until that number has been decided.
	fence uint64
	own   uint64 // number of this coordinator's latest decision
}

// noteAuthor records which coordinator made decision d. After a decision of another one, the shards accept that one's
// holds, so their earlier promises no longer count.
func (c *Coordinator) noteAuthor(d *ledger.Decision) {
	if d.Nonce == c.cfg.Nonce {
		c.stop.own = d.N
		return
	}
	if c.stop.hold.n > 0 { // A new number outdates the replies that are still on their way.
		c.stop.hold.n, c.stop.sent = c.stop.hold.n+1, 0
	}
	for i := range c.shards {
		c.shards[i].held = false
	}
}

// RequestStop requests an orderly stop with a checkpoint: every shard promises not to close steps from some step on,
// and the coordinator then decides to stop at that step. It returns false if the job has already finished or halted;
// repeating the request is harmless. A job that has not started stops before its first step.
func (c *Coordinator) RequestStop(why string, now time.Duration) ([]Out, bool) {
	c.outs = c.outs[:0]
	if c.led.Finished || c.led.Halted {
		return nil, false
	}
	switch c.stop.asked = true; {
	case c.moving(): // cancel the automatic resume
		if !c.stop.wanted {
			c.stop.at = c.led.StopAt
		}
		c.stop.wanted, c.stop.why, c.stop.move = true, why, false
		c.decide(now)
	case !c.stop.wanted && !c.led.Stopped:
		c.wantStop(why, false, now)
	}
	return c.outs, true
}

// RequestDiscard makes a job that is stopping or moving give up its checkpoint, and with it the steps since the latest
// one. It does nothing to any other job.
func (c *Coordinator) RequestDiscard(now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.stop.back = c.saving()
	c.decide(now)
	return c.outs
}

// saving reports whether the job is stopping or moving, and has not recorded the checkpoint for that yet.
func (c *Coordinator) saving() bool {
	led := &c.led
	return (c.stop.wanted || led.Stopped) && !led.AtStop() && led.Timeline > 0 && !led.Halted && !led.Finished
}

// moving reports whether the job is stopping or stopped only in order to resume on other servers.
func (c *Coordinator) moving() bool {
	if c.stop.wanted {
		return c.stop.move
	}
	return c.led.Moving
}

// wantStop starts negotiating with the shards the step at which to stop. If move is true, the job resumes automatically
// afterwards.
func (c *Coordinator) wantStop(why string, move bool, now time.Duration) {
	c.stop.wanted, c.stop.why, c.stop.move, c.stop.lead = true, why, move, 0
	if c.led.Timeline == 0 {
		c.decide(now)
		return
	}
	for i := range c.shards {
		c.shards[i].held = false
		c.stop.at = max(c.stop.at, c.shards[i].hi+1)
	}
	if c.cfg.Closing.Who == round.Decided {
		c.stop.at = max(c.stop.at, c.led.Next)
	}
	c.askHold(now)
}

// dueStop returns the decision that stops the job once every shard has promised to stop at the target step, or nil.
func (c *Coordinator) dueStop() *ledger.Decision {
	if c.stays() {
		return &ledger.Decision{Kind: ledger.Stop, Step: c.led.StopAt, Reason: c.stop.why}
	}
	if c.stop.wanted && c.stop.givenUp && c.led.Stopped {
		return c.dueStopInPlace()
	}
	if !c.stop.wanted || c.led.Stopped || c.led.Timeline > 0 && !c.allHeld() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Stop, Step: c.stop.at, Reason: c.stop.why, Move: c.stop.move, Final: c.stop.finishes()}
}

// stays reports whether a job that has stopped for a move has since been asked to remain stopped.
func (c *Coordinator) stays() bool { return c.led.Moving && !c.moving() }

// dueFence returns a decision that merely repeats the current rank assignment, if one is needed to use up a decision
// number at which an obsolete stop could still be committed. Otherwise it returns nil.
func (c *Coordinator) dueFence() *ledger.Decision {
	if c.led.N >= c.stop.fence {
		return nil
	}
	return &ledger.Decision{Kind: ledger.View, View: c.led.View + 1, Ranks: c.led.Ranks, Out: c.led.Out}
}

// applyStop clears the stop request that d fulfills. The request stays if d only moves the job and a permanent stop is
// wanted.
func (c *Coordinator) applyStop(d *ledger.Decision) {
	c.stop.wanted = c.stop.wanted && d.Move && !c.stop.move
}

// hold is a request that all shards promise not to close any step from step on; [protocol.Latest] cancels earlier
// promises. Its number n increases, so that shards can ignore a delayed copy of an earlier request.
type hold struct{ n, step uint64 }

// holdAgain is how long the coordinator waits for a reply to a hold before it resends it.
const holdAgain = 200 * time.Millisecond

// maxStopLead is the maximum number of steps by which a stop's target is set ahead of a shard.
const maxStopLead = 1 << 16

// askHold sends the current hold to the shards that have not answered it yet. It rounds the target of a new stop up to a
// whole update.
func (c *Coordinator) askHold(now time.Duration) {
	if c.led.N < c.stop.fence || !c.Needed() { // the shards of a finished job may be idle
		return
	}
	want := uint64(protocol.Latest)
	if c.stop.wanted {
		if !c.led.Stopped {
			c.stop.at = min(c.roundUp(c.stop.at), c.lastStep())
		}
		want = c.stop.at
	}
	if c.stop.hold.n == 0 || c.stop.hold.step != want {
		c.stop.hold, c.stop.sent = hold{c.stop.hold.n + 1, want}, 0
	}
	if c.stop.sent != 0 && now-c.stop.sent <= holdAgain {
		return
	}
	c.stop.sent = max(now, 1)
	for i := range c.shards {
		if c.shards[i].promised != c.stop.hold.n {
			h := c.header(wire.Hold)
			h.Shard, h.Seq, h.Step, h.Known = uint32(i), c.stop.hold.n, c.stop.hold.step, c.led.N
			wire.Holder{Nonce: c.cfg.Nonce, OwnDecision: c.stop.own}.Put(&h)
			c.outs = append(c.outs, Out{Kind: ToShard, Shard: i, H: h})
		}
	}
}

// promised processes a shard's reply to a hold, and moves the target step ahead if the shard has already passed it.
func (c *Coordinator) promised(m *wire.Message, s *shardInfo) {
	if m.Seq > c.stop.hold.n { // the reply is to an earlier coordinator's hold
		c.stop.hold.n, c.stop.sent = m.Seq+1, 0
		if m.Step != protocol.Latest {
			c.stop.fence = c.led.N + 1
		}
		return
	}
	if m.Seq != c.stop.hold.n || m.Step != c.stop.hold.step {
		return
	}
	s.promised, s.heldAt = m.Seq, m.Step
	if c.led.Stopped { // The job stops in place.
		s.held = m.Lo <= m.Step
	} else if s.held = m.Free <= m.Step; !s.held {
		// The shard keeps training until the next hold arrives, so double the lead each time, or a fast job is never
		// caught. Double it only once per hold: otherwise a job with many shards would run on for thousands of steps.
		if c.stop.raised != c.stop.hold.n {
			c.stop.raised, c.stop.lead = c.stop.hold.n, max(1, 2*c.stop.lead)
		}
		c.stop.at = max(c.stop.at, m.Free+min(c.stop.lead, maxStopLead))
	}
}

// allHeld reports whether every shard has promised to stop at or before the target step.
func (c *Coordinator) allHeld() bool {
	if c.stop.hold.step != c.stop.at {
		return false
	}
	for i := range c.shards {
		if s := &c.shards[i]; !s.held || s.heldAt > c.stop.at {
			return false
		}
	}
	return true
}

package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
)

// stopping is how far a stop has come that somebody asked for.
type stopping struct {
	wanted bool
	why    string
	move   bool          // the job is to resume by itself
	at     uint64        // the step before which the job is to stop
	lead   uint64        // how far ahead the last step was that a shard could not promise
	raised uint64        // number of the hold after which lead was raised last
	hold   hold          // what shards are asked to promise
	sent   time.Duration // when they were last asked; 0: not yet
	alone  time.Duration // since when nobody serves what it needs to get there; 0: somebody does
	back   bool          // the job can only stop at its newest cut
	// fence is the highest number under which a stop may yet be decided that somebody
	// proposed, this coordinator or one before it, because shards had promised it.
	// Until something is decided there, nobody is asked for another promise.
	fence uint64
}

// RequestStop asks for an orderly stop with a cut: every shard promises not to
// close steps from some step on, then that step is decided. It reports whether
// there is something to stop; asking again for a stop under way is fine. A job that
// has not begun stops before its first step.
func (c *Coordinator) RequestStop(why string, now time.Duration) ([]Out, bool) {
	c.outs = c.outs[:0]
	if c.led.Finished || c.led.Halted {
		return nil, false
	}
	switch {
	case c.moving(): // it stays where it stops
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

// moving reports whether the job stops, or is to stop, only to resume with other owners.
func (c *Coordinator) moving() bool {
	if c.stop.wanted {
		return c.stop.move
	}
	return c.led.Moving
}

// wantStop begins the search for a step to stop at.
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

// dueStop stops the job once every shard has promised to stop there.
func (c *Coordinator) dueStop() *ledger.Decision {
	if c.stays() {
		return &ledger.Decision{Kind: ledger.Stop, Step: c.led.StopAt, Reason: c.stop.why}
	}
	if !c.stop.wanted || c.led.Timeline > 0 && !c.allHeld() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Stop, Step: c.stop.at, Reason: c.stop.why, Move: c.stop.move}
}

// stays reports whether a job that has stopped for a move was asked to stop for good.
func (c *Coordinator) stays() bool { return c.led.Moving && !c.moving() }

// dueFence decides something, if only the same view again, where a stop may yet be
// decided that is not wanted any more.
func (c *Coordinator) dueFence() *ledger.Decision {
	if c.led.N >= c.stop.fence {
		return nil
	}
	return &ledger.Decision{Kind: ledger.View, View: c.led.View + 1, Ranks: c.led.Ranks, Out: c.led.Out}
}

// takeStop ends the search for a step to stop at.
func (c *Coordinator) takeStop(d *ledger.Decision) {
	c.stop.wanted = c.stop.wanted && d.Move && !c.stop.move
}

// hold is a question to all shards: to promise that no step from step on closes;
// [protocol.Latest] takes earlier promises back. Its number grows, so that a copy of an
// earlier question that comes late binds nobody.
type hold struct{ n, step uint64 }

// holdAgain is how long an answer to a hold may take.
const holdAgain = 200 * time.Millisecond

// maxStopLead bounds how far ahead a stop is looked for.
const maxStopLead = 1 << 16

// askHold asks the shards that have not answered yet to promise what is wanted now.
// A stop is never between two phases of an update: a cut is taken there.
func (c *Coordinator) askHold(now time.Duration) {
	if c.led.N < c.stop.fence || !c.Needed() { // shards of a finished job may be at rest
		return
	}
	want := uint64(protocol.Latest)
	if c.stop.wanted {
		if over := c.stop.at % c.cfg.Phases; over > 0 {
			c.stop.at += c.cfg.Phases - over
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
			c.outs = append(c.outs, Out{Kind: ToShard, Shard: i, H: h})
		}
	}
}

// promised takes a shard's answer to a hold.
func (c *Coordinator) promised(m *wire.Message, s *shardInfo) {
	if m.Seq > c.stop.hold.n { // it answered a coordinator before this one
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
	if s.held = m.Free <= m.Step; !s.held {
		// The shard goes on until it is asked again: aim further ahead each time, or
		// a fast job is never caught. Once for all shards that could not: with many of
		// them a job would else go on for thousands of steps.
		if c.stop.raised != c.stop.hold.n {
			c.stop.raised, c.stop.lead = c.stop.hold.n, max(1, 2*c.stop.lead)
		}
		c.stop.at = max(c.stop.at, m.Free+min(c.stop.lead, maxStopLead))
	}
}

// allHeld reports whether every shard promised to stop where it is wanted, or before.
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

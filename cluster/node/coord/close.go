package coord

import (
	"maps"
	"slices"
	"time"

	"tributary/ledger"
	"tributary/round"
)

type stagedAt struct {
	rank int
	step uint64
}

// staged is a contribution that a shard holds whole.
type staged struct {
	by             ledger.Member
	pulled         uint64 // version that it was computed on
	examples, loss float64
}

// replayStaged counts what was staged before the step opened: late contributions and, with
// staleness, early ones.
func (c *Coordinator) replayStaged() {
	for rank := range c.cfg.Ranks {
		c.arrived(rank, c.awake)
	}
}

// pulled is the version that a rank's contribution to the open step was computed on.
func (c *Coordinator) pulled(rank int) uint64 {
	return c.shards[0].staged[stagedAt{rank, c.led.Next}].pulled
}

// arrived tells the quorum of rank's contribution to the open step if every shard holds all
// of it, and of its present holder.
func (c *Coordinator) arrived(rank int, now time.Duration) {
	if !c.members.IsOpen() {
		return
	}
	at := stagedAt{rank, c.led.Next}
	m, ok := c.led.Member(rank)
	for i := range c.shards {
		if !ok || !c.led.In(rank) || c.shards[i].staged[at].by != m {
			return
		}
	}
	c.members.Arrive(rank, now)
}

// dueClose ends the open step or round as soon as the quorum says how.
func (c *Coordinator) dueClose(now time.Duration) *ledger.Decision {
	if c.learners != nil {
		return c.learners.dueClose(now)
	}
	t := c.led.Next
	if c.cfg.Closing.Who != round.Decided || !c.members.IsOpen() || c.ends(t) {
		return nil
	}
	switch c.members.Due(now) {
	case round.Closes:
		return c.members.Close(c.pulled)
	case round.Fails:
		if c.allHere() {
			return c.members.Abort()
		}
	}
	return nil
}

// allHere reports whether it is for want of clients that a round's time is up: all servers and
// workers were heard since. With one of them gone the round waits until it is back, or
// counts as lost.
func (c *Coordinator) allHere() bool {
	up, _ := c.members.At()
	return !slices.ContainsFunc(c.shards, func(s shardInfo) bool { return s.seen < up }) &&
		!slices.ContainsFunc(c.order, func(w *worker) bool { return w.alive && w.seen < up })
}

// ends reports whether the job ends, or is to stop, before step t closes.
func (c *Coordinator) ends(t uint64) bool {
	return t >= c.cfg.Steps || c.led.Stopped && t >= c.led.StopAt || c.stop.wanted && t >= c.stop.at
}

// takeClose goes on to the next step.
func (c *Coordinator) takeClose(d *ledger.Decision) {
	if c.learners != nil {
		c.learners.closed(d)
	}
	if c.led.Round != nil {
		c.outs = append(c.outs, Out{Kind: NoteRound, Round: c.outcomes(d)})
	}
	if c.stop.wanted && c.stop.at <= d.Step { // was under way when the stop was asked for
		c.stop.at, c.stop.sent = d.Step+1, 0
		for i := range c.shards {
			c.shards[i].held = false
		}
	}
	c.dropStaged(func(x stagedAt) bool { return x.step <= d.Step })
}

// dropStaged forgets reports of staged contributions.
func (c *Coordinator) dropStaged(which func(stagedAt) bool) {
	for i := range c.shards {
		maps.DeleteFunc(c.shards[i].staged, func(x stagedAt, _ staged) bool { return which(x) })
	}
}

// dueCount lets shards add what has come, in a job whose rounds do not fit into memory:
// there is room for others then.
func (c *Coordinator) dueCount() *ledger.Decision {
	if c.cfg.Tickets == 0 || !c.led.Open || c.ends(c.led.Next) {
		return nil
	}
	return c.members.Count(c.pulled)
}

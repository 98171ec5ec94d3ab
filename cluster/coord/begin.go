package coord

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/ledger"
)

// dueStart waits for all shards and workers, then decides the first view and
// the first timeline.
func (c *Coordinator) dueStart(now time.Duration) *ledger.Decision {
	patient := now-c.started < c.cfg.StartTimeout || c.cfg.StartTimeout == 0
	if patient && len(c.order) < c.cfg.Workers {
		return nil
	}
	alive := c.alive()
	if patient && len(alive) < c.cfg.Workers {
		return nil
	}
	if len(alive) == 0 {
		return &ledger.Decision{Kind: ledger.Halt, Reason: fmt.Sprintf("no worker came within %v", c.cfg.StartTimeout)}
	}
	if c.led.View == 0 {
		ranks, out := Assign(make([]ledger.Member, c.cfg.Ranks), alive, c.cfg.OnLoss, c.cfg.Needed...)
		return &ledger.Decision{Kind: ledger.View, View: 1, Ranks: ranks, Out: out}
	}
	if slices.ContainsFunc(c.shards, func(s shardInfo) bool { return !s.present }) {
		return nil
	}
	return c.computes(c.begin(ledger.CutID{}))
}

// dueTimeline starts a new timeline when the owner of a shard restarted (R = 1:
// what it held is lost), when the base cut is damaged, when a stopped job is to go
// on, or when one that is to stop cannot complete the step it is in.
func (c *Coordinator) dueTimeline() *ledger.Decision {
	lost := c.damaged[c.led.Base] != "" || c.resume || c.stop.back
	for i := range c.shards {
		// Wait until every shard has an owner that speaks, and has spoken since the
		// last one was found to have restarted: a server that restarts brings all of
		// its shards back one by one, and they are one timeline.
		if s := &c.shards[i]; !s.present || s.roll != c.roll {
			return nil
		}
		lost = lost || c.lost(i)
	}
	if !lost {
		return nil
	}
	from, ok := c.newestWhole()
	if c.from != nil {
		from, ok = *c.from, true
	}
	if !ok {
		last := c.led.Newest()
		what, or := fmt.Sprintf("the last checkpoint, at step %d, is", last.Step/c.cfg.Phases), ""
		if last == (ledger.CutID{}) {
			what = "the first parameters are"
		}
		if steps := c.choices(); steps != "" {
			or = "; or resume it elsewhere, --from " + steps
		}
		return &ledger.Decision{Kind: ledger.Halt, Reason: fmt.Sprintf("%s damaged: %s. Put a copy of the file in its place and resume the job%s", what, c.damaged[last], or)}
	}
	d := c.begin(from)
	d.Paused = (c.led.Stopped || c.stop.back) && !c.resume
	if c.stop.back && d.Paused {
		d.Reason = fmt.Sprintf("%s; no worker was left to complete step %d", cmp.Or(c.stop.why, c.led.Reason), c.reached()/c.cfg.Phases)
	}
	return c.computes(d)
}

// newestWhole is the cut to go on from. By itself a job gives up damaged ones,
// but never the last that is kept: people may have a copy, or know better than to
// begin anew. Nor does a finished job, whose model is its last cut.
func (c *Coordinator) newestWhole() (from ledger.CutID, ok bool) {
	cuts := c.led.Cuts
	for len(cuts) > 0 && c.damaged[cuts[len(cuts)-1]] != "" {
		cuts = cuts[:len(cuts)-1]
	}
	switch {
	case len(c.led.Cuts) == 0: // first parameters that were given may be damaged, too
		return ledger.CutID{}, c.damaged[ledger.CutID{}] == ""
	case len(cuts) == 0, c.led.Finished && len(cuts) < len(c.led.Cuts):
		return ledger.CutID{}, false
	}
	return cuts[len(cuts)-1], true
}

func (c *Coordinator) begin(from ledger.CutID) *ledger.Decision {
	d := &ledger.Decision{Kind: ledger.Begin, Timeline: c.led.Timeline + 1, CutTimeline: from.Timeline, Step: from.Step}
	for i := range c.shards {
		d.Epochs = append(d.Epochs, c.shards[i].epoch)
	}
	return d
}

// lost reports whether the owner of shard k is another one than the timeline began
// with.
func (c *Coordinator) lost(k int) bool {
	return c.led.Timeline > 0 && (k >= len(c.led.Epochs) || c.shards[k].epoch != c.led.Epochs[k])
}

// takeBegin enters a new timeline.
func (c *Coordinator) takeBegin(d *ledger.Decision) {
	// A stop that was asked for and not yet decided outlives the timeline.
	c.stop.wanted, c.stop.at, c.stop.sent, c.stop.lead = c.stop.wanted && !c.resume && !d.Paused, d.Step, 0, 0
	c.stop.alone, c.stop.back = 0, false
	// So does a wish to go on when this timeline, under way already, does not.
	if c.resume, c.halt = c.resume && d.Paused, ""; !c.resume {
		c.from = nil
	}
	c.forgetShards()
}

// forgetShards forgets what shards told of the timeline before.
func (c *Coordinator) forgetShards() {
	if c.learners != nil {
		c.learners.restart()
	}
	for i := range c.shards {
		s := &c.shards[i]
		clear(s.saved)
		clear(s.staged)
		s.promised, s.held, s.missing, s.since, s.disk, s.full = 0, false, nil, 0, "", ""
		s.lo, s.hi = c.led.Base.Step, c.led.Base.Step
	}
}

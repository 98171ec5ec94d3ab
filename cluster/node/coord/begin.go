package coord

import (
	"cmp"
	"fmt"
	"time"

	"tributary/ledger"
)

// dueStart waits for all servers and workers, then decides the first view and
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
	return c.computes(c.begin(ledger.CutID{}, now))
}

// dueTimeline starts a new timeline when the owner of a shard restarted or is lost (R = 1: so is what
// it held), when the base cut is damaged, when a stopped job is to go on or to move, or when one that is
// to stop cannot complete the step it is in.
func (c *Coordinator) dueTimeline(now time.Duration) *ledger.Decision {
	if c.damaged[c.led.Base] == "" && !c.resume && !c.stop.back && !c.broken(now) && !c.moveDue(now) {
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
	d := c.begin(from, now)
	if d == nil {
		return nil
	}
	d.Paused = (c.led.Stopped || c.stop.back) && !c.resume
	if d.Paused && c.moving() {
		d.Paused = c.stranded(now)
		d.Move = d.Paused
	}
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

// takeBegin enters a new timeline.
func (c *Coordinator) takeBegin(d *ledger.Decision) {
	// A stop that was asked for and not yet decided outlives the timeline.
	c.stop.wanted, c.stop.at, c.stop.sent, c.stop.lead = c.stop.wanted && !c.stop.move && !c.resume && !d.Paused, d.Step, 0, 0
	c.stop.alone, c.stop.back = 0, false
	// So does a wish to go on when this timeline, under way already, does not.
	if c.resume, c.halt = c.resume && d.Paused, ""; !c.resume {
		c.from = nil
	}
	if c.reshard == len(d.Owners) {
		c.reshard = 0
	}
	c.mixed = mixture{}
	c.forgetShards()
}

// forgetShards forgets what shards told of the timeline before.
func (c *Coordinator) forgetShards() {
	if c.learners != nil {
		c.learners.restart()
	}
	c.placed = c.led.Or(c.cfg.Owners)
	c.shards = resize(c.shards, c.led.Shards(c.cfg.Shards))
	for i := range c.shards {
		s := &c.shards[i]
		if i < len(c.led.Epochs) && s.epoch != c.led.Epochs[i] {
			s.epoch, s.formerly, s.busy = c.led.Epochs[i], s.resets, 0
		}
		if owner := c.servers.Get(c.owner(i)); owner != nil {
			s.seen, s.present = owner.Heard, true
		}
		s.saved, s.staged = map[ledger.CutID]bool{}, map[stagedAt]staged{}
		s.promised, s.held, s.missing, s.since, s.disk, s.full = 0, false, nil, 0, "", ""
		s.lo, s.hi = c.led.Base.Step, c.led.Base.Step
	}
}

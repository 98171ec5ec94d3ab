package coord

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
	"tributary/watch"
)

// A failover takes one server out of the current timeline: the backups of its primaries are promoted, and its own
// backups are removed. A false alarm is safe, because a primary commits nothing without its backup or this decision.

const (
	// heardWithin is how recent the last message of a surviving replica's server must be. Otherwise that server may have
	// failed as well, and the failover would discard the only replica that can still come back.
	heardWithin = 2 * roster.BeatEvery
	// stalledAfter is how long a backup on a live server may acknowledge nothing before it is removed.
	stalledAfter = 10 * time.Second
	// lagFor is how long a primary's report of unacknowledged inputs stays valid. The primary repeats it twice a second.
	lagFor = 2 * time.Second
)

// serverSilence returns the time since the last message of a node. For the node of the previous coordinator, that
// includes the time before this coordinator started.
func (c *Coordinator) serverSilence(node string, now time.Duration) time.Duration {
	silence := c.servers.Silence(node, now)
	if c.servers.Get(node) == nil && node == c.store.former {
		silence += c.cfg.Silent
	}
	return silence
}

// heard reports whether process o itself has sent a message just now, and is fit.
func (c *Coordinator) heard(o ledger.Server, now time.Duration) bool {
	s := c.servers.Get(o.Node)
	return s != nil && s.Server == o && now-s.Heard <= heardWithin && !s.Is(roster.Unfit)
}

// suspected reports whether the job has backups, and a node has been silent or unfit for long enough to cause a
// failover.
func (c *Coordinator) suspected(node string, now time.Duration) bool {
	return c.cfg.Backups && max(c.serverSilence(node, now), c.servers.UnfitFor(node, now)) > c.cfg.Failover
}

// dueFailover returns the decision that takes a failed server or its stalled backups out of the timeline, or nil.
func (c *Coordinator) dueFailover(now time.Duration) *ledger.Decision {
	if c.led.Backups == nil {
		return nil
	}
	for _, o := range c.led.Servers {
		f := ledger.Failure{Node: o.Node, Cause: ledger.Silent, Millis: c.serverSilence(o.Node, now).Milliseconds()}
		if unfit := c.servers.UnfitFor(o.Node, now); unfit > 0 {
			f.Cause = ledger.Unfit
			f.Millis = unfit.Milliseconds()
		}
		if c.restarted(o) {
			f.Cause = ledger.Restarted
			f.Millis = (now - c.lastHeard(o)).Milliseconds()
		} else if !c.suspected(o.Node, now) {
			continue
		}
		if c.dispensable(o, now) {
			return c.failover(f, func(_ int, on ledger.Server) bool { return on == o })
		}
	}
	for k := range c.shards.all {
		b, has := c.led.Backup(k)
		stalled := c.shards.all[k].lag.stalled(now)
		if has && stalled >= stalledAfter && c.heard(c.led.Owner(k), now) {
			// One decision also removes the server's other stalled backups, whose reports may be a moment later.
			return c.failover(ledger.Failure{Node: b.Node, Cause: ledger.Stalled, Millis: stalled.Milliseconds()}, func(k int, on ledger.Server) bool {
				isBackup := on == b && on != c.led.Owner(k)
				return isBackup && c.shards.all[k].lag.stalled(now) >= stalledAfter/2 && c.heard(c.led.Owner(k), now)
			})
		}
	}
	return nil
}

func (c *Coordinator) failover(f ledger.Failure, lost func(int, ledger.Server) bool) *ledger.Decision {
	d := c.led.FailoverOf(f, lost)
	if d != nil {
		d.Step = max(c.shards.reached(), c.shards.before, c.led.Newest().Step)
	}
	return d
}

// lastHeard returns when process o, which a newer process of its node has replaced, sent its last message. If this
// coordinator never heard it, that is the time of the previous coordinator's last heartbeat.
func (c *Coordinator) lastHeard(o ledger.Server) time.Duration {
	if at, ok := c.replacedAt[o]; ok {
		return at
	}
	return c.awake - c.servers.Silence("", c.awake) - c.cfg.Silent
}

// noteReplaced remembers when a server of the current timeline was last heard, if heartbeat b comes from its successor.
func (c *Coordinator) noteReplaced(b *roster.Beat) {
	s := c.servers.Get(b.Node)
	replaced := s != nil && b.After(s.Server)
	if replaced && c.led.Backups != nil && slices.Contains(c.led.Servers, s.Server) {
		c.replacedAt[s.Server] = s.Heard
	}
}

// dispensable reports whether every shard that has a replica on server o has its other replica on a server that is
// heard. If not, a failover would not let the job continue, and o may yet come back.
func (c *Coordinator) dispensable(o ledger.Server, now time.Duration) bool {
	for k := range c.led.Owners {
		b, has := c.led.Backup(k)
		owner := c.led.Owner(k)
		needsPrimary := owner == o && !(has && c.heard(b, now))
		needsBackup := has && b == o && !c.heard(owner, now)
		if needsPrimary || needsBackup {
			return false
		}
	}
	return true
}

// takeover tracks the latest failover until the shards that it promoted have reported under their new epoch.
type takeover struct {
	decision uint64
	at       time.Duration // when this coordinator applied the decision
	took     time.Duration // the time from then to the latest first report
	step     uint64        // the step in the first of these reports; a coordinator that has just started decides without knowing it
}

// applyFailover adopts the placement of a failover, and starts to time it.
func (c *Coordinator) applyFailover(d *ledger.Decision) {
	c.placed = c.led.Placement
	c.takeover = takeover{decision: d.N, at: c.awake}
	if d.Failure.Cause == ledger.Stalled {
		c.stalls++
	}
}

// timeTakeover adds a shard's report to the duration of the latest failover, if it is the first since its promotion.
func (c *Coordinator) timeTakeover(shard int, now time.Duration) {
	if s := &c.shards.all[shard]; s.promoted {
		c.shards.confirmPromotion(shard)
		c.takeover.took = now - c.takeover.at
		c.takeover.step = cmp.Or(c.takeover.step, s.hi)
	}
}

// forgetTakeover stops timing the latest failover. Only the coordinator that decided a failover can time it.
func (c *Coordinator) forgetTakeover() { c.takeover = takeover{} }

// emitFailover adds the event for a failover. was is the state before it.
func (c *Coordinator) emitFailover(d *ledger.Decision, was *ledger.State) {
	text := describeFailure(d.Failure)
	order, moved := movesOf(len(d.Owners), func(k int) move { return move{was.Owner(k).Node, d.Owner(k).Node} })
	for _, m := range order {
		text += fmt.Sprintf("; %s took over %s", m.to, describeShards(moved[m]))
	}
	c.emit(watch.FailedOver, d.Step, "%s; no step is repeated; no backup is left for %s", text, describeShards(c.unprotected()))
}

// describeShards formats shards for a message, as in "shard 1" or "shards 1, 2".
func describeShards(shards []int) string {
	if len(shards) == 1 {
		return "shard " + numbers(shards)
	}
	return "shards " + numbers(shards)
}

// describeFailure says which server failed and how that was detected.
func describeFailure(f *ledger.Failure) string {
	lasted := (time.Duration(f.Millis) * time.Millisecond).Round(100 * time.Millisecond)
	switch f.Cause {
	case ledger.Restarted:
		return f.Node + " restarted"
	case ledger.Unfit:
		return f.Node + " reported that its disk or its link hangs"
	case ledger.Stalled:
		return fmt.Sprintf("a backup on %s acknowledged nothing for %v", f.Node, lasted)
	}
	return fmt.Sprintf("%s was silent for %v", f.Node, lasted)
}

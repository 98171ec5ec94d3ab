package coord

import (
	"cmp"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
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

// suspected reports whether the job has backups, and a node has been silent or unfit for long enough to cause a
// failover.
func (p *placement) suspected(node string, now time.Duration) bool {
	return p.cfg.Backups && max(p.serverSilence(node, now), p.servers.UnfitFor(node, now)) > p.cfg.Failover
}

// dueFailover returns the decision that takes a failed server or its stalled backups out of the timeline, or nil.
func (p *placement) dueFailover(now time.Duration) *ledger.Decision {
	if p.led.Backups == nil {
		return nil
	}
	for _, o := range p.led.Servers {
		f := ledger.Failure{Node: o.Node, Cause: ledger.Silent, Millis: p.serverSilence(o.Node, now).Milliseconds()}
		if unfit := p.servers.UnfitFor(o.Node, now); unfit > 0 {
			f.Cause = ledger.Unfit
			f.Millis = unfit.Milliseconds()
		}
		if p.restarted(o) {
			f.Cause = ledger.Restarted
			f.Millis = (now - p.lastHeard(o)).Milliseconds()
		} else if p.exitsByFailover(o, now) {
			f.Cause = ledger.Exiting
			f.Millis = 0
		} else if !p.suspected(o.Node, now) {
			continue
		}
		if p.dispensable(o, now) {
			return p.failover(f, func(_ int, on ledger.Server) bool { return on == o })
		}
	}
	for k := range p.shards.all {
		b, has := p.led.Backup(k)
		stalled := p.shards.all[k].lag.stalled(now)
		if has && stalled >= stalledAfter && p.canContinue(k, p.led.Owner(k), now) {
			// One decision also removes the server's other stalled backups, whose reports may be a moment later.
			return p.failover(ledger.Failure{Node: b.Node, Cause: ledger.Stalled, Millis: stalled.Milliseconds()}, func(k int, on ledger.Server) bool {
				isBackup := on == b && on != p.led.Owner(k)
				return isBackup && p.shards.all[k].lag.stalled(now) >= stalledAfter/2 && p.canContinue(k, p.led.Owner(k), now)
			})
		}
	}
	return nil
}

func (p *placement) failover(f ledger.Failure, lost func(int, ledger.Server) bool) *ledger.Decision {
	d := p.led.FailoverOf(f, lost)
	if d != nil {
		d.Step = max(p.shards.reached(), p.shards.before, p.led.Newest().Step)
	}
	return d
}

// lastHeard returns when process o, which a newer process of its node has replaced, sent its last message. If this
// coordinator never heard it, that is the time of the previous coordinator's last heartbeat.
func (p *placement) lastHeard(o ledger.Server) time.Duration {
	if at, ok := p.replacedAt[o]; ok {
		return at
	}
	return p.awake - p.servers.Silence("", p.awake) - p.cfg.Silent
}

// noteReplaced remembers when a server of the current timeline was last heard, if heartbeat b comes from its successor.
func (p *placement) noteReplaced(b *roster.Beat) {
	s := p.servers.Get(b.Node)
	replaced := s != nil && b.After(s.Server)
	if replaced && p.led.Backups != nil && slices.Contains(p.led.Servers, s.Server) {
		p.replacedAt[s.Server] = s.Heard
	}
}

// dispensable reports whether every shard that has a replica on server o has its other replica on a server that is
// heard. If not, a failover would not let the job continue, and o may yet come back.
func (p *placement) dispensable(o ledger.Server, now time.Duration) bool {
	return p.hasPartners(o, func(k int, other ledger.Server) bool { return p.canContinue(k, other, now) })
}

// canContinue reports whether the replica of shard k on server o could continue without the other one.
func (p *placement) canContinue(k int, o ledger.Server, now time.Duration) bool {
	return p.heard(o, now) && p.hasState(k, o)
}

// exitsByFailover reports whether server o is about to exit, and servers that stay have all of its shards. The job then
// needs no move, which would interrupt its step.
func (p *placement) exitsByFailover(o ledger.Server, now time.Duration) bool {
	if s := p.servers.Get(o.Node); s == nil || !s.Is(roster.Exits) || !p.active() || p.led.AtStop() {
		return false
	}
	return p.hasPartners(o, func(_ int, other ledger.Server) bool {
		return p.servers.Get(other.Node).Stays(now) && !p.restarted(other)
	})
}

// hasPartners reports whether every shard that has a replica on server o has another one on a server that is usable.
func (p *placement) hasPartners(o ledger.Server, usable func(shard int, other ledger.Server) bool) bool {
	for k := range p.led.Owners {
		b, has := p.led.Backup(k)
		owner := p.led.Owner(k)
		needsPrimary := owner == o && !(has && usable(k, b))
		needsBackup := has && b == o && !usable(k, owner)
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
func (p *placement) applyFailover(d *ledger.Decision) {
	p.adopt()
	p.takeover = takeover{decision: d.N, at: p.awake}
	if d.Failure.Cause == ledger.Stalled {
		p.stalls++
	}
}

// timeTakeover adds a shard's report to the duration of the latest failover, if it is the first since its promotion.
func (p *placement) timeTakeover(shard int, now time.Duration) {
	if s := &p.shards.all[shard]; s.promoted {
		p.shards.confirmPromotion(shard)
		p.takeover.took = now - p.takeover.at
		p.takeover.step = cmp.Or(p.takeover.step, s.hi)
	}
}

// forgetTakeover stops timing the latest failover. Only the coordinator that decided a failover can time it.
func (p *placement) forgetTakeover() { p.takeover = takeover{} }

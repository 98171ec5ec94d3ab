package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/internal/server/coord"
	"tributary/shard"
)

// pair holds the audit's observations of a primary and its backup, from their start until a timeline or a
// handover replaces them.
type pair struct {
	shard           int
	primary, backup ledger.Server
	digests         map[uint64]uint64 // by input number, a hash of the faster replica's outputs, until it is compared
	byPrimary       uint64            // number of the last input that the primary has handled
	byBackup        uint64
	released        bool // A decision has removed the backup.
	promoted        bool // A decision has promoted the backup.
	tookOver        bool // The backup has begun to handle inputs that its primary did not send.
}

type pairKey struct {
	timeline uint64
	shard    int
	epoch    uint64 // A promotion gives the pair a second key.
}

// pairOf returns the pair in which process self is the primary or the backup. It returns nil if the shard never had a
// backup in the timeline, or if the timeline began from an outdated copy of the store and so is not audited.
func (a *audit) pairOf(key pairKey, self ledger.Server) *pair {
	if p := a.pairs[key]; p != nil && (self == p.primary || self == p.backup) {
		return p
	}
	return nil
}

// handled audits one input that the replica on the given server has handled. n is the input's number in the replication
// stream, or 0 if the replica acted without its peer, which a decision must have allowed. Both replicas must compute
// the same outputs for input n, and a promoted backup must have handled every input that its primary handled.
func (p *pair) handled(w *world, by ledger.Server, n uint64, outs []shard.Out) {
	switch {
	case p == nil:
		return
	case by == p.primary && n == 0 && !p.released:
		w.fail("the primary of shard %d continues alone without a decision", p.shard)
	case by == p.backup && n == 0 && !p.promoted:
		w.fail("the backup of shard %d takes over without a decision", p.shard)
	case by == p.primary:
		p.byPrimary = max(p.byPrimary, n)
	default:
		p.byBackup, p.tookOver = max(p.byBackup, n), p.tookOver || n == 0
	}
	if p.tookOver && p.byPrimary > p.byBackup {
		w.fail("the primary of shard %d has handled input %d, and its backup took over after input %d", p.shard, p.byPrimary, p.byBackup)
	}
	if n == 0 {
		return
	}
	digest := replica.Digest(outs)
	other, both := p.digests[n]
	if p.digests[n] = digest; !both {
		return
	}
	w.counts.Compared++
	if delete(p.digests, n); other != digest {
		w.fail("the primary of shard %d and its backup compute different outputs for input %d", p.shard, n)
	}
}

// followPairs updates the audit's primary-backup pairs for a decision that is about to be stored. It checks that a
// failover promotes only the shard's own backup, and only if no earlier decision has removed or promoted that backup.
func (a *audit) followPairs(d *ledger.Decision) {
	led := &a.w.auth.led
	if d.IsHandover() {
		a.checkBarrier(d)
	} else if d.Kind == ledger.Failover {
		a.checkSurvivors(d)
	}
	for k := range max(len(d.Owners), len(led.Owners)) {
		backup, has := d.Backup(k)
		var p *pair
		if k < len(led.Epochs) {
			p = a.pairs[pairKey{led.Timeline, k, led.Epochs[k]}]
		}
		switch {
		case has && (d.Kind == ledger.Begin || d.IsHandover() && d.Epochs[k] == d.N):
			a.pairs[pairKey{d.Timeline, k, d.Epochs[k]}] = &pair{shard: k, primary: d.Owner(k), backup: backup, digests: map[uint64]uint64{}}
		case d.Kind == ledger.Failover && d.Owner(k) != led.Owner(k):
			if p == nil || p.released || p.promoted || d.Owner(k) != p.backup {
				a.w.fail("decision %d promotes %s, which has no current backup of shard %d", d.N, d.Owner(k).Node, k)
				return
			}
			p.promoted = true
			a.pairs[pairKey{d.Timeline, k, d.Epochs[k]}] = p
		case p != nil && (d.Kind == ledger.Finish || d.Kind == ledger.Failover && !has):
			p.released = !p.promoted
		}
	}
}

// auditSurvivors checks that coordinator c proposes no rollback while every shard has a replica that is alive and
// reachable. Without backups it checks only jobs that are stopping or moving.
func (s *server) auditSurvivors(c *coord.Coordinator, d *ledger.Decision) {
	w, led := s.w, c.Ledger()
	if !w.plan.hasBackups() && !led.Stopped || d.Kind != ledger.Begin || led.Timeline == 0 || led.Halted || led.Finished || led.AtStop() || led.N != w.auth.led.N || w.auth.old || w.auth.lost || len(w.audit.rotten) > 0 {
		return
	}
	if w.now < s.deaf+time.Second { // A coordinator that was just cut off rightly believes that all servers failed.
		return
	}
	if w.audit.fallsBack(d) { // The replicas have not got their state.
		return
	}
	for k := range led.Owners {
		if backup, _ := led.Backup(k); !w.keepsState(k, led.Owner(k)) && !w.keepsState(k, backup) {
			w.counts.BothLost++
			return
		}
	}
	w.fail("the job is rolled back to step %d although a replica of each shard survives", d.Step)
}

// survives reports whether server process o is running, is not replaced, and was fit and could send heartbeats for the
// last second.
func (w *world) survives(o ledger.Server) bool {
	return slices.ContainsFunc(w.processes(), func(s *server) bool {
		return s.self == o && !s.deposed && w.now > max(s.mute, s.paused)+time.Second && !s.unfitLately()
	})
}

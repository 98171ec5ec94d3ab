package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/job"
)

// Backups says whether the shards of a schedule have backups, and which faults affect backups in particular. All
// [Faults] apply to them too. Mean times are defined as in [Faults].
type Backups struct {
	Failover time.Duration  // timeouts.failover; 0: the job has no backups
	Limits   replica.Limits // the size limits of the replication stream from a primary to its backup
	Lag      time.Duration  // the longest time for which a backup does not process its backlog
	Damage   float64        // chance that a frame of the stream is damaged
	Sever    time.Duration  // mean time between breaks of the replication streams between two servers
	// Ambush is the chance that a server crashes, pauses or is cut off right after a decision that starts a timeline, an
	// election, a stop or a failover, or that records a checkpoint.
	Ambush float64
	// Strikes is the number of crashes that are aimed at the moments around an aggregate; see withheld.go.
	Strikes int
	// HandoverStrikes is the number of faults that are aimed at the stages of handovers; see handover.go.
	HandoverStrikes int
}

func (p *Plan) hasBackups() bool { return p.Backups.Failover > 0 }

// drawBackups turns on backups in half of all plans, and gives those plans at least two servers.
func (p *Plan) drawBackups(d *dice) {
	if d.chance(0.5) {
		return
	}
	b := &p.Backups
	p.Servers = max(2, p.Servers)
	b.Failover = []time.Duration{750 * time.Millisecond, time.Second, time.Second, 3 * time.Second}[d.pick(0, 3)]
	b.Lag = []time.Duration{0, 5 * time.Millisecond, 50 * time.Millisecond, 300 * time.Millisecond}[d.pick(0, 3)]
	if d.chance(0.5) { // Make the limits so small that the replication stream splits payloads.
		b.Limits.Inline, b.Limits.Piece = 16*d.pick(1, 4), 32*d.pick(1, 4)
	}
	if d.chance(0.3) { // Make the replication queues so short that they fill up.
		b.Limits.Inputs, b.Limits.Bytes, b.Lag = 16*d.pick(1, 3), 2000*d.pick(1, 3), min(b.Lag, 50*time.Millisecond)
	}
	if p.Waits.Deadline > 0 { // Under a shorter deadline, no update would ever have passed both replicas in time.
		p.Waits.Deadline = max(p.Waits.Deadline, job.Duration(500*time.Millisecond+2*b.Lag))
	}
	b.Damage, b.Ambush = 0.01*float64(d.pick(0, 1)), 0.15*float64(d.pick(0, 3))
	if d.chance(0.3) {
		b.Sever = d.seconds(1, 6)
	}
}

// severStreams breaks the replication streams from one server to another, and sometimes those in the other direction,
// while both servers stay alive. The break may last so long that the coordinator removes the backups.
func (w *world) severStreams() {
	from, to := w.servers[w.intn(len(w.servers))].name, w.servers[w.intn(len(w.servers))].name
	until := w.now + w.between(100*time.Millisecond, 3*time.Second)
	if w.chance(0.4) {
		until += 11 * time.Second
	}
	w.log(from, "cannot stream to "+to, uint64(until))
	if w.severed[[2]string{from, to}] = until; w.chance(0.5) {
		w.severed[[2]string{to, from}] = until
	}
}

// ambush injects a server fault right after a decision that changes the job, because random times seldom hit those
// moments.
func (w *world) ambush(d *ledger.Decision) {
	switch d.Kind {
	case ledger.Begin, ledger.Lead, ledger.Stop, ledger.Failover, ledger.Checkpoint:
	default:
		return
	}
	if !w.bad(w.plan.Backups.Ambush) {
		return
	}
	n, harm := w.servers[w.intn(len(w.servers))], w.intn(3)
	w.after(w.between(0, 500*time.Millisecond), func() {
		if harm == 0 {
			n.fail()
		} else {
			w.disturb(n.newest(), harm == 1)
		}
	})
}

// countFailovers updates the statistics of failovers and of new backups for a decision that is about to be stored.
func (w *world) countFailovers(d *ledger.Decision) {
	led := &w.auth.led
	switch {
	case d.IsHandover():
		w.counts.Handovers++
		if led.Backups == nil || slices.Contains(led.Backups, -1) {
			w.counts.Repairs++
		}
	case d.Kind == ledger.Failover && d.Failure.Cause == ledger.Stalled:
		w.counts.Stalled++
	case d.Kind == ledger.Failover:
		w.counts.Failovers++
	case d.Kind == ledger.Begin && d.Backups != nil && led.Moving && led.AtStop() && led.LastFailover != nil && led.LastFailover.Timeline == led.Timeline:
		w.counts.Repairs++
	}
}

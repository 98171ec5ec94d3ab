package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// A silent broker keeps its connections open and delivers nothing, so no process is told that it is cut off.

// leftWithin is the longest time that a process takes to switch from a silent broker to another.
const leftWithin = 4 * time.Second

// drawSilence decides whether brokers fall silent. It prefers plans whose servers have no other faults, because only in
// those can auditRollback check that a silent broker causes no rollback.
func (p *Plan) drawSilence(d *dice) {
	f, chance := &p.Faults, 0.1
	if f.ServerCrash == 0 && f.Partition == 0 && f.Pause == 0 {
		chance = 0.8
	}
	if d.chance(chance) {
		f.Silence = d.seconds(1, 2)
	}
}

// silenceBrokers makes a broker silent now and then. It simulates either the only broker, for which all processes wait,
// or one of three, whose clients switch to another. With a short timeouts.replace, a server would be declared failed
// during that switch, so such plans always simulate a single broker.
func (w *world) silenceBrokers() {
	mean := w.plan.Faults.Silence
	if mean == 0 {
		return
	}
	w.after(w.between(mean/2, mean), func() {
		if w.quiet() {
			return
		}
		replace := w.plan.Moves.Replace
		only, lasts := replace != 0 && replace < 2*leftWithin || w.chance(0.6), w.between(time.Second, leftWithin)
		if only {
			lasts = w.between(time.Second, 25*time.Second)
			w.silentUntil = w.now + lasts
		}
		w.counts.Silences++
		w.log("broker", "is silent for", uint64(lasts))
		for _, p := range w.clients() {
			if only || w.intn(3) == 0 {
				p.silence(w.now + lasts + w.between(0, 500*time.Millisecond))
			}
		}
		w.after(lasts+2*time.Second, w.silenceBrokers)
	})
}

func (p *proc) silence(until time.Duration) { p.deaf, p.mute = max(p.deaf, until), max(p.mute, until) }

// clients returns the broker's clients: the processes of all servers and workers.
func (w *world) clients() (all []*proc) {
	for _, s := range w.processes() {
		all = append(all, &s.proc)
	}
	for _, n := range w.workers {
		for _, x := range n.procs {
			all = append(all, &x.proc)
		}
	}
	return all
}

// auditRollback checks that decision d, before it is stored, does not roll the job back while all servers are healthy.
func (w *world) auditRollback(d *ledger.Decision) {
	led := &w.auth.led
	if d.Kind != ledger.Begin || led.Timeline == 0 || led.Rests() || led.Stopped || d.Paused || w.counts.Partitions > 0 {
		return
	}
	failed := func(n *serverNode) bool {
		s := n.live()
		return n.starts > 1 || n.starts == 1 && (s == nil || s.leaving || s.storeless || s.paused > 0 || s.unfitLately())
	}
	if !slices.ContainsFunc(w.servers, failed) {
		w.fail("the job is rolled back to step %d although all servers live", d.Step)
	}
}

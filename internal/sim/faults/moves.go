package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/roster"
)

// Moves describes how servers join and leave. Mean times are defined as in [Faults].
type Moves struct {
	Joining   int           // the number of servers that join while the job runs
	All       bool          // The job uses all available servers.
	Replace   time.Duration // timeouts.replace
	Gone      float64       // chance that a server which crashed stays away for long
	Wipe      float64       // chance that a server loses its data folder while it is down
	Leave     time.Duration // mean time: a server is drained, or gets SIGTERM
	Rebalance time.Duration // mean time: an operator asks for a rebalance, or for another number of shards
}

func (p *Plan) drawMoves(d *dice) {
	m := &p.Moves
	m.Replace = []time.Duration{0, 2 * time.Second, 3 * time.Second, 10 * time.Second}[d.pick(0, 3)]
	if !d.chance(0.6) {
		return
	}
	m.Joining, m.All, m.Gone, m.Wipe = d.pick(0, 2), d.chance(0.6), 0.3*float64(d.pick(0, 1)), 0.4*float64(d.pick(0, 1))
	if d.chance(0.5) {
		m.Leave = d.seconds(3, 12)
	}
	if d.chance(0.5) {
		m.Rebalance = d.seconds(1, 6)
	}
}

// leave drains the node's process or, if exits is set, tells it to exit. The process ends when the job no longer needs
// it, or when it gives up. A new process starts on the node later.
func (n *serverNode) leave(exits bool) {
	w, s := n.w, n.live()
	if s == nil || s.leaving {
		return
	}
	s.leaving = true
	givesUp := s.leavePatience(exits)
	if exits && w.plan.Seed%3 == 0 { // This takes no draw, so the seed's other faults stay.
		s.host.SetNotice(s.clock() + time.Duration(w.plan.Seed%26)*time.Second)
	}
	w.log(n.name, "is leaving")
	var look func()
	look = func() {
		s.doHost(s.host.Leave(exits, s.clock()))
		switch free := s.host.Holds() == ""; {
		case s.deposed:
		case free || givesUp():
			if free {
				w.counts.Left++
			}
			s.crash()
			n.comeBack(w.between(0, 4*time.Second))
		default:
			s.after(serverTick, look)
		}
	}
	s.run(look)
}

// leavePatience returns a function that reports whether a process which begins to leave now has waited long enough.
// Beside other faults, it may have a --leave-timeout or be killed.
func (s *server) leavePatience(exits bool) func() bool {
	w := s.w
	if exits && w.plan.Operator.Alone {
		return func() bool { return s.host.MoveStalled(w.audit.committed(&w.auth.led)) }
	}
	deadline := w.now + 15*time.Second
	if !exits && w.operating {
		deadline = w.now + w.plan.stretch(commandTime)
	}
	return func() bool { return w.now > deadline }
}

// dispensable reports whether every checkpoint file on this node that the job may need is also intact on another node.
func (n *serverNode) dispensable() bool {
	led := &n.w.auth.led
	for _, folder := range []map[ledger.Part][]byte{n.disk, n.left} {
		for p := range folder {
			if roster.Listed(p.Cut, led) || slices.Contains(led.Cuts, p.Cut) || slices.Contains(led.Left, p.Cut) {
				if _, err := n.w.whole(p, n); err != nil {
					return false
				}
			}
		}
	}
	return true
}

// wipe erases the data folder of a node that is down, unless the job would lose its only copy of a checkpoint file.
func (n *serverNode) wipe() {
	if len(n.procs) == 0 && len(n.disk) > 0 && n.dispensable() {
		n.w.counts.Wiped++
		n.w.log(n.name, "loses its folder")
		clear(n.disk)
		clear(n.left)
		n.journal = ledger.State{}
	}
}

// countMoves updates the statistics of moved shards and coordinators for a decision that is about to be stored.
func (w *world) countMoves(d *ledger.Decision) {
	switch led := &w.auth.led; {
	case d.Kind == ledger.Lead:
		w.counts.Leads++
	case d.Kind != ledger.Begin || led.Timeline == 0:
	case len(d.Owners) != len(led.Owners):
		w.counts.Resharded++
	case slices.Equal(d.Nodes(), led.Nodes()):
	case led.Moving && led.AtStop():
		w.counts.Moved++
	default:
		w.counts.TakenOver++
	}
}

// copies checks that each file of the checkpoint that d records is on two disks, because recording it lets servers
// delete an older checkpoint. The check applies only if the job has two or more servers and none has had a fault.
func (a *audit) copies(d *ledger.Decision) {
	w := a.w
	disturbed := func(n *serverNode) bool {
		s := n.live()
		return s == nil || n.starts > 1 || s.leaving || s.unfitLately() || max(s.mute, s.deaf, s.paused) > 0
	}
	if d.Single || len(w.auth.led.Servers) < roster.Copies || w.counts.Leads+w.counts.CoordRestarts > 0 || slices.ContainsFunc(w.servers, disturbed) {
		return
	}
	for k := range w.auth.led.Owners {
		if !a.copied[ledger.Part{Cut: ledger.CheckpointID{Timeline: d.Timeline, Step: d.Step}, Shard: k}] {
			w.fail("the checkpoint at step %d replaces an older one although only one node has its part %d", d.Step, k)
		}
	}
}

// promise is a shard's promise to the coordinator not to commit a given step, so that the job can stop before it.
type promise struct {
	shard int
	stepOf
}

// shardOf is a shard on one timeline. A deposed owner may still make promises on an older one.
type shardOf struct {
	shard    int
	timeline uint64
}

// anyShard, as promise.shard, records only that some chunk of some shard has not committed the step. That suffices for
// a stop in place, in which shards save their chunks at whatever step each has reached.
const anyShard = -1

// inherited checks that decision d honours what was agreed earlier, even under another coordinator. A contribution that
// a Count decision put into a round must stay there. A job may stop only at a step that shards promised not to commit.
func (a *audit) inherited(led *ledger.State, d *ledger.Decision) {
	for r := range led.Counted {
		c, counted := led.Counts(r)
		if m := d.Member(r); counted && (d.Kind == ledger.Close && m != c.By || d.Kind == ledger.Count && m.Worker != "") {
			a.w.fail("step %d forgets that rank %d was counted", d.Step, r)
		}
	}
	if d.Kind != ledger.Stop || led.Stopped && led.StopAt == d.Step {
		return
	}
	if d.InPlace && a.w.plan.Closing.Who != round.Each {
		if !a.promises[promise{anyShard, stepOf{led.Timeline, d.Step}}] {
			a.w.fail("the job stops in place at step %d without a promise of any shard", d.Step)
		}
		return
	}
	for k := range led.Owners {
		step, bound := a.binding[shardOf{k, led.Timeline}]
		earlier := bound && step <= d.Step // A promise for an earlier step also blocks the later ones.
		if !earlier && !a.promises[promise{k, stepOf{led.Timeline, d.Step}}] {
			a.w.fail("the job stops at step %d without a promise of the owner of shard %d", d.Step, k)
		}
	}
}

package faults

import (
	"slices"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/restore"
)

// loseStore replaces the store with an empty one. Servers keep running until they notice, some for longer than it takes
// to restore the job, and then restart. Workers keep running.
func (w *world) loseStore() {
	a := &w.auth
	if w.quiet() || a.led.Timeline == 0 || a.led.Halted || a.led.Finished {
		return
	}
	w.log("authority", "is lost")
	for _, n := range w.servers {
		n.mayLoseJournal()
	}
	w.dropRecord()
}

// mayLoseJournal sometimes empties the node's journal of decisions, because a real server never syncs that file.
func (n *serverNode) mayLoseJournal() {
	if w := n.w; w.plan.Exact() && !w.auth.led.Stopped && len(w.auth.led.Cuts) > 0 && w.chance(0.3) {
		n.journal = ledger.State{}
	}
}

// dropRecord deletes the job's record. Within seconds all servers restart, and the job is restored from their disks.
func (w *world) dropRecord() {
	a := &w.auth
	a.revision += 1e12 // A real new store starts its revisions at the wall-clock time, far above the old ones.
	a.lost, a.old, a.record, a.written = true, false, nil, a.revision
	for _, n := range w.servers {
		for _, s := range n.procs {
			s.storeless = true
			s.after(w.between(0, 4*time.Second), func() {
				if s.crash(); !s.deposed {
					n.start()
				}
			})
		}
	}
	w.after(w.between(0, 5*time.Second), w.restore)
}

// restore runs `tributary restore` with the live servers, and retries until it succeeds.
func (w *world) restore() {
	a := &w.auth
	var all []restore.Holding
	for _, n := range w.servers {
		if s := n.live(); s != nil && !s.storeless && w.now >= max(n.away, s.mute, s.deaf, s.paused) {
			all = append(all, n.holding())
		}
	}
	var rec *ledger.Record
	if len(all) > 0 {
		var err error
		if rec, err = restore.Record(&w.pipe.Terms, all, w.bump()); err != nil {
			w.printf("restore: %v", err)
		}
	}
	if rec == nil {
		w.after(time.Second, w.restore)
		return
	}
	w.counts.Restored++
	w.log("authority", "is restored", rec.Base.Timeline, rec.Base.Step)
	w.audit.restored(rec.Sum(), len(all) == len(w.servers))
	a.lost, a.record, a.written, a.led = false, rec.Encode(), w.bump(), *rec.Sum()
	w.after(w.between(0, 3*time.Second), w.stateSpent)
}

// holding returns the job's checkpoints and decisions on the node's disk.
func (n *serverNode) holding() restore.Holding {
	h, led := restore.Holding{Node: n.name, Decided: n.journal}, &n.w.auth.led
	for _, folder := range []map[ledger.Part][]byte{n.disk, n.left} {
		for p, b := range folder {
			sections, torn := checkpoint.Decode(b) // Skip half-written files: on a real disk they still have a temporary name.
			if torn != nil && !n.w.audit.rotten[p.Cut] || n.disk[p] == nil && !slices.Contains(n.journal.Cuts, p.Cut) {
				continue
			}
			if n.w.plan.Closing.Who == round.Each && p.Cut.Step > 0 && !slices.Contains(n.journal.Cuts, p.Cut) {
				i := slices.IndexFunc(sections, func(s snapshot.Section) bool { return s.Name == snapshot.Applied })
				if i < 0 {
					continue
				}
				h.Uneven = append(h.Uneven, restore.UnevenFile{Part: p, Steps: ledger.RankStepsOf(p.Cut.Step, sections[i].F64)})
			}
			h.Files = append(h.Files, p)
			if parts := led.Parts(p.Cut, n.w.plan.Shards); p.Shard == parts-1 {
				h.Shardings = append(h.Shardings, ledger.Sharding{Timeline: p.Cut.Timeline, Shards: parts})
			}
		}
	}
	return h
}

// restored checks that the restored state reuses no decision, view or timeline number. If the restore has read every
// server's disk (the last argument), it must also not go back beyond the last recorded checkpoint.
func (a *audit) restored(to *ledger.State, all bool) {
	was := &a.w.auth.led
	if to.N <= was.N || to.View <= was.View || to.Timeline <= was.Timeline {
		a.w.fail("restored at decision %d, view %d, timeline %d, after %d, %d, %d", to.N, to.View, to.Timeline, was.N, was.View, was.Timeline)
	}
	if all && len(a.rotten) == 0 && to.Base.Step < was.Newest().Step {
		a.w.fail("restored at step %d although the checkpoint at step %d was recorded", to.Base.Step, was.Newest().Step)
	}
	a.auditRestoredBudget(to, all)
	a.partial = to.Left
	a.returnTo(to.Base.Timeline)
}

// returnTo resets the audit's committed steps and client states to those saved when the timeline ended, if any were.
func (a *audit) returnTo(timeline uint64) {
	if e, ok := a.endings[timeline]; ok {
		e = e.clone()
		a.path, a.clients.kept = e.path, e.kept
	}
}

// diverged tracks decision d of a timeline that began from an outdated backup of the store; led is the state before d.
// It records the steps only in a.endings, where they are needed if a restore later picks a checkpoint of that timeline.
func (a *audit) diverged(led *ledger.State, d *ledger.Decision) {
	audited := ending{a.path, a.clients.kept}.clone()
	if d.Kind == ledger.Begin {
		a.returnTo(d.CutTimeline)
	} else {
		a.returnTo(d.Timeline)
	}
	a.clients.decided(led, d)
	a.follow(led, d)
	a.ends(d.Timeline)
	a.path, a.clients.kept = audited.path, audited.kept
}

// ending holds the steps that were in the model when a timeline ended, and the clients' states. The audit needs them
// again if the job is later restored from a checkpoint of that timeline, even one that was never recorded.
type ending struct {
	path []step
	kept map[int][]keptState
}

func (e ending) clone() ending {
	c := ending{slices.Clone(e.path), map[int][]keptState{}}
	for client, kept := range e.kept {
		c.kept[client] = slices.Clone(kept)
	}
	return c
}

func (a *audit) ends(timeline uint64) { a.endings[timeline] = ending{a.path, a.clients.kept}.clone() }

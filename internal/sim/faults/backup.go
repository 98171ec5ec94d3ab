package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/coord"
)

// backUp copies the job's record, and restores that copy a few seconds later.
func (w *world) backUp() {
	record := w.auth.record
	w.after(w.between(500*time.Millisecond, 6*time.Second), func() { w.putBack(record) })
}

// putBack simulates restoring the store from a backup, whose copy of the job's record is the argument. It waits until a
// running server has newer decisions on its disk, puts the old record into the store, and restarts the servers in any
// order. Servers without newer decisions use the old record until another server notices that it is out of date.
func (w *world) putBack(record []byte) {
	a := &w.auth
	if w.quiet() || a.lost || a.led.Halted || a.led.Finished {
		return
	}
	ahead := slices.IndexFunc(w.servers, func(n *serverNode) bool {
		return n.live() != nil && n.journal.Timeline > 0 && n.journal.N > w.sum(record).N
	})
	if ahead < 0 {
		w.after(time.Second, func() { w.putBack(record) })
		return
	}
	w.counts.WentBack++
	w.log("authority", "goes back", w.sum(record).N)
	a.revision += 1e12 // This jump stands for real servers raising the fencing tokens to the wall-clock time.
	a.old, a.record, a.written = true, record, a.revision
	for i, n := range w.servers {
		if i != ahead {
			n.mayLoseJournal()
		}
		for _, s := range n.procs {
			s.storeless = true
			w.after(w.between(0, 1500*time.Millisecond), func() {
				if !s.up {
					return
				}
				if s.crash(); !s.deposed {
					n.start()
				}
			})
		}
	}
	// The server with the newer decisions may crash before it notices. The operator then empties the store by hand.
	w.after(4*time.Second, func() {
		if a.old {
			w.dropRecord()
		}
	})
}

// sum returns the state that an encoded record describes, or the zero state if record is nil.
func (w *world) sum(record []byte) *ledger.State {
	if record == nil {
		return &ledger.State{}
	}
	rec, err := ledger.DecodeRecord(record)
	if err != nil {
		w.fail("the record: %v", err)
		return &ledger.State{}
	}
	return rec.Sum()
}

// diverge stores a decision that a coordinator made from the outdated record of a restored backup. The decision does
// not change the audited model, because the job is later restored from the servers' disks.
func (w *world) diverge(o *coord.Out) uint64 {
	a := &w.auth
	w.log("authority", "diverges", o.Decision.N)
	d := o.Decision
	// unknown means that a.led, the state before the backup was put back, has no committed round of d's timeline.
	unknown := d.Timeline > a.led.Timeline || d.Timeline == a.led.Timeline && a.led.Next == a.led.Base.Step
	if w.replay != nil && unknown && d.Kind != ledger.Checkpoint {
		w.replay.decision(d) // DiLoCo workers may train on this timeline's parameters and keep the resulting state.
	}
	if w.replay == nil && d.Timeline > a.led.Timeline {
		w.audit.diverged(w.sum(a.record), d)
	}
	for key, p := range w.audit.pairs { // Running replicas obey a failover even from the old record, so the audit must note it.
		k := key.shard
		if _, has := d.Backup(k); key.timeline == d.Timeline && d.Kind == ledger.Failover && !has {
			p.promoted, p.released = p.promoted || d.Owner(k) == p.backup, p.released || d.Owner(k) == p.primary
		}
	}
	a.revision++
	a.record, a.written = o.Tail, a.revision
	return a.written
}

// checkStore runs before a server process starts. If the store's record is older than the node's journal of decisions,
// it drops the record so that the job gets restored. An older record is an error unless a backup was put back.
func (n *serverNode) checkStore() {
	w := n.w
	if w.auth.lost || n.journal.Timeline == 0 {
		return
	}
	inStore, stored := w.sum(w.auth.record).Progress(), n.journal.Progress()
	switch {
	case !inStore.Behind(stored):
	case w.auth.old:
		w.log(n.name, "halts the job", inStore.Decision, stored.Decision)
		w.dropRecord()
	default:
		w.fail("%s takes the current record at %+v for older than its disk at %+v", n.name, inStore, stored)
	}
}

// deletes checks that a server may delete a file of checkpoint id. A complete checkpoint that is newer than the store's
// record must stay, as the record may be an old backup. Checkpoints that the job has really superseded are exempt.
func (a *audit) deletes(id ledger.CheckpointID) {
	w := a.w
	if led := &w.auth.led; id.Step <= led.Progress().Step && !slices.Contains(led.Cuts, id) {
		return
	}
	recorded := w.sum(w.auth.record).Progress().Step
	if _, err := w.readCut(id); err == nil && id.Step > recorded && !w.auth.lost {
		w.fail("the complete checkpoint at step %d is deleted, and the record has step %d", id.Step, recorded)
	}
}

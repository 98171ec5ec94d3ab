package faults

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/coord"
)

// authority simulates the coordination store. It holds the job's record, and a revision that every change increments.
// Server processes and worker incarnations take fresh revisions as their unique numbers.
type authority struct {
	revision uint64
	record   []byte        // nil until the first decision
	written  uint64        // the record's revision
	led      ledger.State  // the job's state after all stored decisions, which the audits rely on
	full     time.Duration // The store refuses writes until this time.
	lost     bool          // The store is a new, empty one, and the job has not been restored yet.
	old      bool          // record is from an old backup, and no server has noticed yet. led still has the latest state.
}

func (w *world) bump() uint64 {
	w.auth.revision++
	if w.bad(w.plan.Faults.AuthFail) {
		w.auth.revision++ // A write succeeded, its reply was lost, and it was repeated.
	}
	return w.auth.revision
}

// replace stores a proposed record with a compare-and-set, and returns the new revision. It returns 0 if the stored
// record has changed since the coordinator made the proposal.
func (w *world) replace(o *coord.Out) uint64 {
	a, d := &w.auth, o.Decision
	if o.Expect != a.written {
		return 0
	}
	if a.old {
		return w.diverge(o)
	}
	if d.N != a.led.N+1 {
		w.fail("decision %d stands behind decision %d", d.N, a.led.N)
		return 0
	}
	if w.replay == nil {
		w.audit.decision(d)
	} else {
		w.replay.decision(d)
	}
	w.auditRollback(d)
	w.auditCommands(d)
	w.audit.followPairs(d)
	w.countMoves(d)
	w.aimPowerCut(d)
	w.countFailovers(d)
	a.revision++
	a.record, a.written = o.Tail, a.revision
	a.led.Apply(d)
	w.decided(d)
	return a.written
}

// decided applies the effects of a stored decision to the simulated world.
func (w *world) decided(d *ledger.Decision) {
	w.log("authority", string(d.Kind), d.N, d.Timeline, d.Step, d.View)
	w.printf("decision %d: %s", d.N, coord.Describe(d, 1))
	w.ambush(d)
	if d.IsHandover() {
		w.strikeHandover(atDecision, w.leader())
	}
	switch d.Kind {
	case ledger.Begin:
		w.counts.Timelines++
	case ledger.View:
		w.counts.Views++
	case ledger.Open:
		w.counts.Rounds++
		w.counts.Late += uint64(d.Round.Late())
	case ledger.Abort:
		w.counts.Voids++
	case ledger.Checkpoint:
		w.counts.Cuts++
		if w.bad(w.plan.Faults.CutCrash) {
			// Crash a server right after the checkpoint. The job rolls back to it, so stale messages that are still in
			// flight have the same step numbers as the first messages after the rollback.
			n := w.servers[w.intn(len(w.servers))]
			w.after(w.between(0, 300*time.Millisecond), n.fail)
		}
	case ledger.Stop:
		w.counts.Stops++
	case ledger.Halt:
		switch {
		case w.tooFew():
			w.failed = true
			w.after(w.between(0, 3*time.Second), w.tryAgain)
		case len(w.audit.rotten) > 0:
			w.after(w.between(0, 3*time.Second), w.rescue)
		}
	}
}

// stands returns the job's record as it is now in the store, or nil if the store has none.
func (w *world) stands() *ledger.Record {
	if w.auth.record == nil {
		return nil
	}
	rec, err := ledger.DecodeRecord(w.auth.record)
	if err != nil {
		w.fail("the record: %v", err)
	}
	return rec
}

// propose tries to store a record for the coordinator c of process s, and gives the coordinator the result. After a
// timeout the outcome is unknown: the write may be lost, may have succeeded, or may arrive later, when the coordinator
// has long moved on or died.
func (s *server) propose(c *coord.Coordinator, o *coord.Out) {
	w := s.w
	answer := func(revision uint64, read bool) {
		rec, stands := w.stands(), w.auth.written
		s.run(func() {
			if s.coord == c && read && !s.storeless {
				s.doCoord(c.Recalled(rec, stands, s.clock()))
			}
			if s.coord == c {
				s.doCoord(c.Decided(revision, s.clock()))
			}
		})
	}
	if w.now < w.auth.full {
		w.counts.Unstored++
		s.run(func() { c.Unstored("the store is full") })
		s.after(200*time.Millisecond, func() { answer(0, true) })
		return
	}
	if s.reachesStore() {
		revision := w.replace(o)
		answer(revision, revision == 0)
		return
	}
	w.counts.AmbiguousCAS++
	switch w.intn(3) {
	case 0: // The write never arrives.
		answer(0, false)
	case 1: // The write succeeds, which the coordinator learns from a later read.
		w.replace(o)
		w.after(time.Second, func() { answer(0, true) })
	case 2: // The write arrives late.
		w.after(w.between(0, 3*time.Second), func() { w.replace(o) })
		answer(0, false)
	}
}

func (s *server) reachesStore() bool {
	return !s.storeless && !s.w.auth.lost && s.w.now >= max(s.mute, s.deaf) && !s.w.bad(s.w.plan.Faults.AuthFail)
}

// recall reads the job's record from the store, if that is reachable, and passes the record to the coordinator c.
func (s *server) recall(c *coord.Coordinator) {
	w := s.w
	if !s.reachesStore() {
		return
	}
	rec, stands := w.stands(), w.auth.written
	s.run(func() {
		if s.coord == c {
			s.doCoord(c.Recalled(rec, stands, s.clock()))
		}
	})
}

// enlist allocates a joining worker's incarnation (fencing token), and passes it to coordinator c, or 0 on failure.
func (s *server) enlist(c *coord.Coordinator, worker string, nonce uint64) {
	w := s.w
	inc := w.bump()
	if s.storeless || w.now < s.mute || w.now < w.auth.full || w.bad(w.plan.Faults.AuthFail) {
		inc = 0
	}
	s.run(func() {
		if s.coord == c {
			s.doCoord(c.Enlisted(worker, nonce, inc, s.clock()))
		}
	})
}

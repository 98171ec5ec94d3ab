package node

import (
	"context"
	"errors"
	"time"

	"tributary/internal/base/private"
	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
	"tributary/internal/server/store"
)

// first returns the job's ledger state before its first decision.
func (r *jobRun) first() ledger.State {
	return ledger.State{Keep: r.pipe.Checkpoints, Numerics: r.rec.Numerics}
}

// readDecided reads the job's decision record from the store. It halts the job if the store has lost decisions while
// the job ran on this node.
func (r *jobRun) readDecided(ctx context.Context) (*store.Decided, error) {
	known := r.journal.Last()
	s, err := store.ReadDecided(ctx, r.node.opts.Auth, r.rec.Name, r.first())
	if err == nil && s.Sum().N < known {
		err = r.node.haltIfOutdated(ctx, r.rec.Name)
	}
	if err == nil && s.Revision == 0 { // A job that another server has just halted has no record either, but is not new.
		_, err = r.node.opts.Auth.Get(ctx, store.JobKey(r.rec.Name))
	}
	return s, err
}

// decided reads the job's decision record, and retries until the store responds or ctx is done.
func (r *jobRun) decided(ctx context.Context) (*store.Decided, error) {
	for told := false; ; told = true {
		s, err := r.readDecided(ctx)
		if err == nil || errors.Is(err, ledger.ErrDecision) || ctx.Err() != nil {
			return s, err
		}
		if !told {
			r.log.Warn("the job is waiting for the store", "err", err)
		}
		if !ctl.Sleep(ctx, 500*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

// convert migrates decisions that an earlier release stored one by one, and keeps them in decisions.jsonl.
func (r *jobRun) convert(ctx context.Context, from *store.Decided) error {
	return from.Migrate(ctx, r.node.opts.Auth, r.rec.Name, func(ds []*ledger.Decision) error {
		r.log.Info("converting the decisions of an earlier version", "number", len(ds))
		if err := private.MakeDir(r.report()); err != nil {
			return err
		}
		return metrics.WriteDecisions(r.report(), ds)
	})
}

// note appends the new decisions in rec to the journal file j. It logs only the first of consecutive write failures.
func (r *jobRun) note(j *metrics.Journal, rec *ledger.Record) {
	if err := j.Add(rec); err != nil && !r.unnoted.Swap(true) {
		r.log.Warn("decisions not written to disk yet", "err", err)
	} else if err == nil {
		r.unnoted.Store(false)
	}
}

const (
	// journalPatience is how long a host waits for a write to its journal.
	journalPatience = 250 * time.Millisecond
	// maxUnjournaled limits the writes that wait for the disk. After a gap, the journal gets the whole record.
	maxUnjournaled = 256
)

// journalLocked appends the new decisions in rec to the server's journal. It waits only for a disk that keeps up,
// because the host of a server whose disk hangs must still send the heartbeats that say so.
func (d *hostDriver) journalLocked(rec *ledger.Record) {
	waiting := d.unjournaled.Load()
	if waiting >= maxUnjournaled {
		return
	}
	previous, done := d.journaled, make(chan struct{})
	d.journaled = done
	d.unjournaled.Add(1)
	d.work.Go(func() {
		if previous != nil {
			<-previous
		}
		d.job.note(d.job.journal, rec)
		d.unjournaled.Add(-1)
		close(done)
		if err := d.job.journal.SaveSnapshot(); err != nil {
			d.job.log.Warn("no snapshot of the decisions is written, so a restore may take longer", "err", err)
		}
	})
	if waiting == 0 {
		select {
		case <-done:
		case <-time.After(journalPatience):
		}
	}
}

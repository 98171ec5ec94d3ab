package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
	"tributary/internal/server/store"
)

// unreadable handles a decision record that cannot be decoded, which blocks the job. It shows the problem in the job's
// status and waits, so that the caller can read the record again. If a user resumes the job meanwhile, it rebuilds the
// record from the local journal.
func (d *coordDriver) unreadable(ctx context.Context, from *store.Decided, why error) error {
	name := d.job.rec.Name
	d.job.log.Error("the coordinator cannot read the job's decisions and is waiting", "err", why)
	d.met.WaitsFor(&watch.Wait{Kind: watch.ForCoordinator, Names: []string{d.job.node.opts.Name}, Text: fmt.Sprintf("its coordinator, which cannot continue: %v", why),
		Hint: "If a newer version wrote it, run that version. Otherwise discard the record and resume from the latest checkpoint:", Command: "tributary resume " + name})
	select {
	case <-d.wake:
		if d.resumed.Swap(false) {
			return d.job.giveUp(ctx, from, why)
		}
	case <-time.After(lastPause):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// giveUp replaces the job's unreadable decision record with one that is rebuilt from decisions.jsonl. The job is then
// halted and can be resumed. The file may lack the latest decision, which may have started a timeline, so one timeline
// number is skipped.
func (r *jobRun) giveUp(ctx context.Context, from *store.Decided, why error) error {
	rec, err := metrics.ReadRecord(r.dir, r.first())
	if err == nil && rec == nil {
		err = errors.New("there are none")
	}
	if err != nil {
		return fmt.Errorf("the job cannot continue: %w, and its decisions in %s cannot be read either: %w; submit it under another name", why, r.dir, err)
	}
	halt := &ledger.Decision{Kind: ledger.Halt, Reason: why.Error()}
	if begun := rec.Sum().Timeline; begun > 0 {
		halt.Timeline = begun + 1
	}
	_, err = from.Replace(ctx, r.node.opts.Auth, r.rec.Name, rec.With(halt).Encode())
	return err
}

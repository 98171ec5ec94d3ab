package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/node/metrics"
	"tributary/ledger"
	"tributary/watch"
)

// unreadable waits because the record of a job cannot be read, without which nobody can go on: it
// is read again now and then, and given up when people resume the job.
func (d *coordDriver) unreadable(ctx context.Context, from *admin.Decided, why error) error {
	name := d.job.rec.Name
	d.job.log.Error("the coordinator waits for decisions that it can read", "err", why)
	d.met.WaitsFor(&watch.Wait{Kind: watch.ForCoordinator, Names: []string{d.job.node.opts.Name}, Text: fmt.Sprintf("its coordinator, which cannot go on: %v", why),
		Hint: "If a newer version wrote it, run that version. Else go on without it, from the latest checkpoint:", Command: "ps resume " + name})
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

// giveUp makes the record anew from decisions.jsonl. The job has halted then, and can be resumed.
// The file may lack the newest decision, which may have begun a timeline: the next one is another.
func (r *jobRun) giveUp(ctx context.Context, from *admin.Decided, why error) error {
	rec, err := metrics.ReadRecord(r.dir, r.first())
	if err == nil && rec == nil {
		err = errors.New("there are none")
	}
	if err != nil {
		return fmt.Errorf("the job cannot go on: %w, and its decisions in %s cannot be read either: %w; submit it under another name", why, r.dir, err)
	}
	halt := &ledger.Decision{Kind: ledger.Halt, Reason: why.Error()}
	if begun := rec.Sum().Timeline; begun > 0 {
		halt.Timeline = begun + 1
	}
	_, err = from.Replace(ctx, r.node.opts.Auth, r.rec.Name, rec.With(halt).Encode())
	return err
}

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/worker"
)

// stayPoll is the interval at which a worker with --stay asks whether its job runs again.
const stayPoll = 2 * time.Second

// workAndStay is work for --stay. Whenever the job ends, it waits until the job is resumed or submitted again, and
// joins it. It returns when ctx ends or the worker fails.
func (c *WorkerRun) workAndStay(ctx context.Context, o worker.Options) (worker.Result, error) {
	o.Patience = cmp.Or(o.Patience, math.MaxInt64) // A spare may wait for any time.
	total := worker.Result{Ended: worker.Cancelled}
	for ctx.Err() == nil {
		res, err := c.work(ctx, o)
		total.Pushed += res.Pushed
		ended := "the job " + res.Ended
		if errors.Is(err, client.ErrHalted) || errors.Is(err, wire.ErrNotFinite) { // Such a gradient halts the job.
			ended = err.Error()
		} else if err != nil || res.Ended == worker.Cancelled {
			return total, err
		}
		o.OnWait(fmt.Sprintf("%s; waiting until job %q runs again", ended, o.Job))
		if err := awaitResume(ctx, client.Reader{Data: o.Data, Control: o.Control, Name: o.Name}, o.Job); err != nil {
			return total, err
		}
		o.Replace = false // A worker that has taken the name since keeps it.
	}
	return total, nil
}

// awaitResume waits until the job needs workers or ctx ends. It does not join the job, which would write to the store.
func awaitResume(ctx context.Context, reader client.Reader, job string) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(stayPoll):
		}
		// The limit discards a partial answer, which may belong to a job that has been deleted since.
		limited, cancel := context.WithTimeout(ctx, 5*stayPoll)
		state, err := reader.State(limited, job)
		answered := limited.Err() == nil
		cancel()
		if answered && (err != nil || !hasEnded(&state)) {
			return err
		}
	}
}

// hasEnded reports whether the job has finished, halted or stopped. A stop for a move is no end.
func hasEnded(s *ledger.State) bool { return s.Finished || s.Halted || s.AtStop() && !s.Moving }

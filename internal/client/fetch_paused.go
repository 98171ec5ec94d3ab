package client

import (
	"context"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
	"tributary/optim"
)

// FetchPaused reads the model of a steered job that waits at the given version for the answer about its last round. The
// error wraps [wire.ErrGone] if the job has moved on or was rolled back.
func (r Reader) FetchPaused(ctx context.Context, p *plan.Pipeline, version ledger.CheckpointID) (*Snapshot, error) {
	f := newFetcher(r.Data, r.Control, p, optim.Eval, r.name())
	f.paused = version
	return f.fetch(ctx)
}

// version returns the version that the fetcher reads, unless it reads the latest.
func (f *fetcher) version() uint64 {
	if f.paused.Timeline > 0 {
		return f.paused.Step
	}
	return f.led.SavedSteps()
}

// atPause reports whether the job is at the version that [Reader.FetchPaused] asked for.
func (f *fetcher) atPause() bool {
	return f.paused.Timeline > 0 && f.paused == ledger.CheckpointID{Timeline: f.led.Timeline, Step: f.led.Next}
}

// pullPaused requests chunks if the job is at that version, and fails if it is past it.
func (f *fetcher) pullPaused() error {
	if f.atPause() {
		f.pull()
	} else if f.led.Timeline > f.paused.Timeline || f.led.Timeline == f.paused.Timeline && f.led.Next > f.paused.Step {
		return wire.ErrGone
	}
	return nil
}

package client

import impl "tributary/internal/client"

// These errors end a worker. Test for them, and for all others, with errors.Is.
var (
	ErrDone     = impl.ErrDone     // The job has finished.
	ErrStopped  = impl.ErrStopped  // The job was stopped.
	ErrHalted   = impl.ErrHalted   // An error has ended the job.
	ErrReplaced = impl.ErrReplaced // Another process has taken the worker's name.
	ErrDiverged = impl.ErrDiverged // The parameters in [Worker.Learn] are not finite.
)

// After these errors, close the worker and join again.
var (
	ErrResubmitted = impl.ErrResubmitted // The job was deleted and submitted again.
	ErrAmended     = impl.ErrAmended     // The job has a changed record.
	ErrStepTimeout = impl.ErrStepTimeout // The application has exceeded timeouts.step, and lost its ranks.
)

// ErrNotMine means that a rank has moved, or that the job was rolled back. The worker continues with its next work.
var ErrNotMine = impl.ErrNotMine

// These errors say why a model cannot be read.
var (
	ErrRunning      = impl.ErrRunning      // [Fetch] needs a job that has finished or stopped.
	ErrNoShadow     = impl.ErrNoShadow     // [Follow] needs a job with optimizer.shadow.
	ErrTooFast      = impl.ErrTooFast      // The shadow kept changing before [Follow] had read it.
	ErrNotPublished = impl.ErrNotPublished // [Reader.Subscribe] needs a job with publish.
)

// Rewound is the error that Pull returns, once, when the job was rolled back to a checkpoint. All later work is
// discarded. Load your own state for that step and call Pull again. The field Step is the checkpoint's step as in
// [Work], and Updates is its number of optimizer updates.
type Rewound = impl.Rewound

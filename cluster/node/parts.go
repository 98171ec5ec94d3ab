package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/node/metrics"
)

// Pauses before a part of a job that failed starts again.
const (
	firstPause = 200 * time.Millisecond
	lastPause  = 30 * time.Second
)

var errEnded = errors.New("it ended for no reason")

// keepUp runs one part of a job, its host or its coordinator, until ctx ends. When it
// fails it starts again after a pause, which grows as long as it fails soon. Others
// go on meanwhile. failed hears why, and after which pause it starts again.
func keepUp(ctx context.Context, part func(context.Context) error, failed func(why error, again time.Duration)) {
	for again := firstPause; ; again = min(2*again, lastPause) {
		began := time.Now()
		err := part(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > 2*lastPause {
			again = firstPause
		}
		if err == nil {
			err = errEnded
		}
		failed(err, again)
		if !admin.Pause(ctx, again) {
			return
		}
	}
}

// Run takes part in the job until ctx ends.
func (r *jobRun) Run(ctx context.Context) { keepUp(ctx, r.runHost, r.failed("host")) }

// failed logs why a part of the job failed.
func (r *jobRun) failed(part string) func(why error, again time.Duration) {
	return func(why error, again time.Duration) {
		r.log.Error("a part of the job failed", "part", part, "again in", again, "err", why)
	}
}

// errDeposed ends a coordinator because another one leads.
var errDeposed = errors.New("another server coordinates the job")

// keepCoordinator runs a coordinator until ctx ends or another one leads. The server of the one before has been
// silent for so long.
func (r *jobRun) keepCoordinator(ctx context.Context, silent time.Duration) {
	ctx, deposed := context.WithCancel(ctx)
	defer deposed()
	d := newCoordDriver(r, metrics.New(r.pipe.Plan(), r.report(), r.log))
	d.silent, d.former = silent, r.where().Coordinator
	d.candidate.Store(true)
	r.coordinateWith(d)
	defer r.coordinateWith(nil)
	keepUp(ctx, func(ctx context.Context) error {
		err := r.coordinate(ctx)
		if errors.Is(err, errDeposed) {
			deposed()
		} else if ctx.Err() == nil {
			met := metrics.New(r.pipe.Plan(), r.report(), r.log)
			met.Waits(fmt.Sprintf("the coordinator, which failed and starts again: %v", err))
			r.coordinateWith(newCoordDriver(r, met))
		}
		return err
	}, r.failed("coordinator"))
}

// coordinator is the present one of the job, or nil if it is not on this node.
func (r *jobRun) coordinator() *coordDriver {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cd
}

// coordinateWith makes d the present one.
func (r *jobRun) coordinateWith(d *coordDriver) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cd = d
}

// drives keeps d among the shards that run here until the returned function is called.
func (r *jobRun) drives(d *shardDriver) (ended func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held = append(r.held, d)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.held = slices.DeleteFunc(r.held, func(x *shardDriver) bool { return x == d })
	}
}

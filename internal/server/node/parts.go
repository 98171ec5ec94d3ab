package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
)

// These are the first and the longest backoff before a failed component of a job restarts.
const (
	firstPause = 200 * time.Millisecond
	lastPause  = 30 * time.Second
)

var errEnded = errors.New("it ended unexpectedly")

// keepUp runs part, a job's host or coordinator, until ctx is done. Whenever part returns, keepUp calls failed with the
// error and the backoff, and restarts part after that backoff. The backoff doubles as long as part keeps failing
// quickly.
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
		if !ctl.Sleep(ctx, again) {
			return
		}
	}
}

// Run runs this node's share of the job until ctx is done, and restarts it after failures.
func (r *jobRun) Run(ctx context.Context) { keepUp(ctx, r.runHost, r.failed("host")) }

// failed returns a callback that logs the failure of the named component of the job and the delay before its restart.
func (r *jobRun) failed(part string) func(why error, again time.Duration) {
	return func(why error, again time.Duration) {
		r.log.Error("a component of the job failed", "part", part, "again in", again, "err", why)
	}
}

// errDeposed ends a coordinator because another one leads.
var errDeposed = errors.New("another server coordinates the job")

// keepCoordinator runs the job's coordinator, restarting it after failures, until ctx is done or another coordinator
// takes over. silent is the time since the last heartbeat of the previous coordinator's server, and broker is the broker
// that its last beacon has named.
func (r *jobRun) keepCoordinator(ctx context.Context, silent time.Duration, broker wire.SharedBroker) {
	ctx, deposed := context.WithCancel(ctx)
	defer deposed()
	d := newCoordDriver(r, metrics.New(r.pipe, r.report(), r.log))
	d.silent, d.former = silent, r.where().Coordinator
	d.formerBroker = broker
	d.candidate.Store(true)
	r.coordinateWith(d)
	defer r.coordinateWith(nil)
	keepUp(ctx, func(ctx context.Context) error {
		err := r.coordinate(ctx)
		if errors.Is(err, errDeposed) {
			deposed()
		} else if ctx.Err() == nil {
			met := metrics.New(r.pipe, r.report(), r.log)
			met.Waits(fmt.Sprintf("the coordinator, which failed and is restarting: %v", err))
			r.coordinateWith(newCoordDriver(r, met))
		}
		return err
	}, r.failed("coordinator"))
}

// coordinator returns the job's current coordinator driver, or nil if the coordinator is not on this node.
func (r *jobRun) coordinator() *coordDriver {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cd
}

// coordinateWith sets the job's current coordinator driver to d, which may be nil.
func (r *jobRun) coordinateWith(d *coordDriver) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cd = d
}

// drives adds d to the job's running shards on this node, and returns a function that removes it.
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

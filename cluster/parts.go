package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/metrics"
)

// Pauses before a part of a job that failed starts again.
const (
	firstPause = 200 * time.Millisecond
	lastPause  = 30 * time.Second
)

var errEnded = errors.New("it ended for no reason")

// keepUp runs one part of a job, a shard or the coordinator, until ctx ends. When it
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

// Run runs this node's parts of the job, each by itself, until ctx ends.
func (r *jobRun) Run(ctx context.Context) {
	var parts sync.WaitGroup
	keep := func(name string, part func(context.Context) error) {
		parts.Go(func() {
			keepUp(ctx, part, func(why error, again time.Duration) {
				r.log.Error("a part of the job failed", "part", name, "again in", again, "err", why)
			})
		})
	}
	past := r.finished(ctx)
	for _, k := range r.mine {
		keep(fmt.Sprintf("shard %d", k), func(ctx context.Context) error { return r.serveShard(ctx, k, past) })
	}
	if r.coordinator() != nil {
		keep("coordinator", func(ctx context.Context) error {
			err := r.coordinate(ctx)
			if ctx.Err() == nil {
				met := metrics.New(r.pipe, r.report(), r.log)
				met.Waits(fmt.Sprintf("the coordinator, which failed and starts again: %v", err))
				r.coordinateWith(newCoordDriver(r, met))
			}
			return err
		})
	}
	parts.Wait()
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

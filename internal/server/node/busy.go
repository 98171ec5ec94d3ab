package node

import (
	"context"
	"slices"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/wake"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// largeShard is the number of parameters from which a shard's updates and checkpoints can outlast a worker's patience.
const largeShard = 1 << 20

// inUseFor is how long after its last message a large shard assumes that workers may be waiting for it.
const inUseFor = 2 * time.Second

// audience is a rank assignment, for goroutines other than the shard's.
type audience struct {
	timeline, view uint64
	workers        []string
}

// noteAudience publishes the workers of the ledger state led to [shardDriver.reassure], if they may have changed.
func (d *shardDriver) noteAudience(led *ledger.State) {
	if a := d.audience.Load(); a != nil && (a.timeline == led.Timeline && a.view == led.View || led.Timeline == 0) {
		return
	}
	a := &audience{timeline: led.Timeline, view: led.View}
	for _, m := range led.Ranks {
		if m.Worker != "" {
			a.workers = append(a.workers, m.Worker)
		}
	}
	slices.Sort(a.workers)
	a.workers = slices.Compact(a.workers)
	d.audience.Store(a)
}

// claimReassurance reports whether the calling shard is the first of this server to reassure the workers in the current
// interval. Workers take a message of one shard for the whole server.
func (d *hostDriver) claimReassurance() bool {
	interval := time.Now().Round(aliveEvery).UnixNano()
	return d.reassuredAt.Swap(interval) != interval
}

// reassure tells the workers twice a second that the shard is alive, if it is large and in use, or has been computing
// for long, so that they do not report a healthy server as silent. The message refuses no push, and takes the same route
// as the shard's answers, so a broken connection is still noticed.
func (d *shardDriver) reassure(ctx context.Context) {
	pipe, name := d.job.pipe, d.job.rec.Name
	for d.host.untilAwake(ctx) {
		select {
		case <-time.After(wake.Next(aliveEvery)):
		case <-ctx.Done():
			return
		}
		inUse := d.now()-time.Duration(d.usedAt.Load()) < inUseFor
		mayBeSlow := inUse && pipe.Layout.P/d.shards >= largeShard || d.busy.spent(d.now()) >= aliveEvery/2
		if !mayBeSlow || !d.host.claimReassurance() {
			continue
		}
		a := d.audience.Load()
		for _, worker := range a.workers {
			h := wire.Header{Kind: wire.Ack, Job: name, Submission: pipe.Submission, Timeline: a.timeline, View: a.view, Shard: uint32(d.id), Epoch: d.epoch,
				Step: protocol.Latest, Code: wire.ErrBusy}
			if err := d.job.node.opts.Data.Publish(comm.WorkerSubject(name, worker), &h, nil); err != nil {
				d.job.log.Debug("not sent", "shard", d.id, "kind", h.Kind, "err", err)
			}
		}
	}
}

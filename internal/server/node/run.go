package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cluster/authority"
	"tributary/comm/wire"
	"tributary/internal/core/coding"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/internal/core/replica"
	"tributary/internal/core/round"
	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
	"tributary/internal/server/metrics"
	"tributary/shard"
)

// jobRun holds this node's state of one job: its record, its folder, and the shards and coordinator that run here.
type jobRun struct {
	node *Node
	rec  *protocol.Job
	pipe *protocol.Plan
	dir  string
	log  *slog.Logger
	mine []int // the shards that were assigned to this node at submission

	host     atomic.Pointer[hostDriver] // nil while none runs
	holds    atomic.Int64               // bytes that are reserved for its shards
	workers  atomic.Int64               // its part of Node.workers
	takes    atomic.Int64               // the memory that a server needs for the shards that were last assigned here
	states   atomic.Int64               // bytes of states that holds lacks; see [stateMemory]
	exceeded atomic.Bool                // it has been logged that those states exceed the capacity
	loads    atomic.Int32               // the number of shards that are reading a checkpoint
	running  int64                      // bytes of its running shards; guarded by Node.reserving
	arrived  sync.Once                  // turns the initial parameters into the checkpoint of step 0
	journal  *metrics.Journal           // in dir
	reported *metrics.Journal           // in report(), by the coordinator
	unnoted  atomic.Bool                // a failure to write a journal has been logged

	// These fields belong to watchJobs: the revision of the job's record, and the means to stop the job and wait for
	// it.
	stands uint64
	cancel context.CancelFunc
	ended  chan struct{}

	unwritten  failedWrites
	bytesMoved atomic.Bool // A piece of a checkpoint file was written or sent since the host's last tick.

	progress localProgress
	measures measures
	carried  coding.Meter // is emptied by the shards' heartbeats
	mu       sync.Mutex
	held     []*shardDriver     // shards that run; guarded by mu
	totals   map[int]ShardStats // statistics of idle shards; guarded by mu
	cd       *coordDriver       // guarded by mu
}

// besideFile is the suffix of a job's folder if the job's name collides with one of the server's own files, such as
// "lock". Job names cannot contain a dot.
const besideFile = ".job"

// folderOf returns the directory in which this node stores the named job's files.
func (n *Node) folderOf(job string) string {
	dir := filepath.Join(n.opts.Dir, job)
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return dir + besideFile
	}
	return dir
}

func newJobRun(n *Node, rec *protocol.Job) (*jobRun, error) {
	pipe, err := n.opts.Compiler.Compile(rec.Record)
	if err != nil {
		return nil, err
	}
	r := &jobRun{node: n, rec: rec, pipe: pipe, totals: map[int]ShardStats{}, dir: n.folderOf(rec.Name), log: n.opts.Logger.With("job", rec.Name)}
	r.journal = &metrics.Journal{Dir: r.dir}
	if r.reported = r.journal; r.report() != r.dir {
		r.reported = &metrics.Journal{Dir: r.report()}
	}
	for k, owner := range rec.Owners {
		if owner == n.opts.Name {
			r.mine = append(r.mine, k)
		}
	}
	r.takes.Store(pipe.Takes(new(ledger.State).Or(rec.Owners).Replicas(n.opts.Name), pipe.Shards))
	return r, nil
}

// report returns the directory in which the job's coordinator writes its metrics.
func (r *jobRun) report() string {
	if r.node.opts.Report != "" {
		return r.node.opts.Report
	}
	return r.dir
}

// where returns the servers that run the job's coordinator and shards, as far as this node knows.
func (r *jobRun) where() (w ctl.Where) {
	if d := r.host.Load(); d != nil {
		d.look(func(h *host.Host) { w = ctl.Where{Coordinator: h.Leader(), Owners: h.Placement().Nodes()} })
	}
	return w
}

// hasPart reports whether this node runs a primary, a backup or the coordinator of the job.
func (r *jobRun) hasPart() (has bool) {
	if d, name := r.host.Load(), r.node.opts.Name; d != nil {
		d.look(func(h *host.Host) { has = h.Leader() == name || h.Placement().Has(name) })
	}
	return has
}

// runShard creates the replica that a describes, and runs it until it stops. When the shard of a finished job becomes
// idle, runShard returns the job's final ledger state and errRest.
func (r *jobRun) runShard(ctx context.Context, h *hostDriver, a assignment) (*ledger.State, error) {
	k, from, past := a.id, a.from, a.past
	pipe := r.pipe.On(from.Shards(r.pipe.Shards))
	cfg := shard.ConfigOf(&pipe.Terms, &pipe.Update, k)
	cfg.Epoch, cfg.Preaggregate, cfg.Secret = from.Epochs[k], pipe.Preaggregate, privacy.NewKey()
	release, err := r.reserveMemory(from, past)
	if err != nil {
		return nil, err
	}
	defer release()
	loop := newLoop[shard.Out](256)
	cfg.Clock, cfg.Unsummed = loop.now, true
	var mem vectors
	defer mem.close()
	if !past {
		defer r.populate(ctx, loop, &mem)()
	}
	if cfg.Alloc, cfg.AllocState = mem.shared, mem.private; cfg.Closing.Who == round.Each {
		cfg.Alloc = mem.unshared // a single version is updated in place, so it cannot be shared
	}
	var work fileWork
	cfg.FileWork = work.String
	cfg.Batch, cfg.Buffer = protocol.BatchBytes, func() int64 { return pipe.Buffer(r.spare(pipe.Shards), pipe.Shards) }
	rep := replica.New(replica.Config{Shard: cfg, Self: a.self, Aggregates: pipe.StreamAggregates, Near: r.isNear}, from)
	d := &shardDriver{loop: loop, job: r, host: h, assignment: a, epoch: cfg.Epoch, shards: pipe.Shards, needs: cfg.Needs,
		rep: rep, store: work.watch(r.folder()), work: &work, inflow: inflow{most: pipe.InFlight(k)}}
	if d.rep.Peer() != "" {
		loop.urgent = make(chan *wire.Message, streamInbox)
	}
	loop.rests = func() bool { return h.resting.Load() && d.rep.Quiet() }
	loop.calms = func() bool { return d.rep.Peer() == "" } // Ticks also repair the stream to a backup.
	defer r.drives(d)()
	if err := d.Run(ctx); !errors.Is(err, errRest) {
		return nil, err
	}
	if !past {
		r.mu.Lock()
		r.totals[k] = d.stats()
		r.mu.Unlock()
	}
	led := *d.rep.Shard().Ledger()
	return &led, errRest
}

// stats returns the statistics of the job's shards on this node. It reads each running shard's statistics on that
// shard's goroutine.
func (r *jobRun) stats(ctx context.Context) ([]ShardStats, error) {
	r.mu.Lock()
	held := slices.Clone(r.held)
	out := make([]ShardStats, 0, len(r.mine))
	for _, k := range slices.Sorted(maps.Keys(r.totals)) {
		out = append(out, r.totals[k])
	}
	r.mu.Unlock()
	for _, d := range held {
		if d.past {
			continue // it only serves a finished model
		}
		answer := make(chan ShardStats, 1)
		d.later(ctx, func() []shard.Out { answer <- d.stats(); return nil })
		select {
		case s := <-answer:
			out = append(out, s)
		case <-ctx.Done():
			return nil, fmt.Errorf("shard %d is busy: %w", d.id, ctx.Err())
		}
	}
	return out, nil
}

// bump overwrites key in the store with value, retrying until ctx is done, and returns the new revision. Revisions
// always increase, so they can identify successive processes.
func bump(ctx context.Context, a authority.Authority, key string, value []byte) (uint64, error) {
	rev, why := a.CAS(ctx, authority.Op{Key: key, Value: value})
	if why == nil {
		return rev, nil // the key did not exist
	}
	for {
		var expect uint64
		switch e, err := a.Get(ctx, key); {
		case err == nil:
			expect = e.Revision
		case !errors.Is(err, authority.ErrNotFound):
			if !ctl.Sleep(ctx, 200*time.Millisecond) {
				return 0, why
			}
			continue
		}
		if rev, err := a.CAS(ctx, authority.Op{Key: key, Value: value, Expect: expect}); err == nil {
			return rev, nil
		} else if ctx.Err() == nil || errors.Is(err, authority.ErrFull) {
			why = err // more informative than a timeout
		}
		if !ctl.Sleep(ctx, 100*time.Millisecond) {
			return 0, why
		}
	}
}

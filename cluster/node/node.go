// Package node runs shards and coordinators on a parameter server. Its drivers own the goroutines, connections,
// files and clocks around the pure state machines of packages shard, coord and host. To follow a push, start at
// [shardDriver.Run].
package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/trace"
	"tributary/job"
	"tributary/ledger"
	"tributary/protocol"
)

// Options configure a node.
type Options struct {
	Name string // unique among the nodes; letters, digits, - and _
	Dir  string // where this node keeps cuts and metrics
	// Data carries tensors, Control everything small, so that a heartbeat never
	// queues behind a gradient.
	Data, Control comm.Conn
	// Direct is where workers reach Data without the broker, as
	// [direct.Endpoint.Address] says it; "" if nowhere.
	Direct string
	// Access returns what lets a worker in there, [direct.Endpoint.Admit]; nil if nothing does
	// but credentials. It is called when the worker asks for the address through the broker.
	Access func(job, worker string) (token string)
	// Dial connects to the Direct of another server, for copies of checkpoints; nil: the broker carries them.
	Dial     func(ctx context.Context, address string) (comm.Conn, error)
	Auth     authority.Authority
	Logger   *slog.Logger
	LeaseTTL time.Duration // default 3 s
	// Report is where the coordinators on this node write what they measure:
	// metrics.jsonl and decisions.jsonl. Default: Dir/<job>.
	Report string
	// Slow, if above 1, makes every piece of a shard's work take so many times as
	// long: to see what others do then.
	Slow int
	// Memory is what this process may use, in bytes, for the placement of jobs; 0: unknown.
	Memory int64
	// OneMachine says that all servers share a disk and end together, as in `ps up`: checkpoints
	// have one copy, and nothing moves.
	OneMachine bool
	// LostAt is the highest revision of a store that this process has seen being lost; 0: none was.
	LostAt uint64
	// Wait is how long the node waits at its start for a store that does not answer; default: four times LeaseTTL.
	Wait time.Duration
	// Trace, if set, notes what happens to tensors here.
	Trace *trace.Log
}

// Node is one parameter-server process.
type Node struct {
	opts Options
	held atomic.Bool // the lease
	mu   sync.Mutex
	jobs map[string]*jobRun // guarded by mu

	lock   string      // ID of the lock on its folder
	second atomic.Bool // another process has the lease, and answers for this name

	lease   atomic.Uint64 // revision at which it was last taken
	retell  chan struct{} // its text has changed
	started atomic.Uint64 // counts the starts of jobs here
	leaving atomic.Int32  // stays, drains or exits
	holds   atomic.Int64  // bytes of all shards that run

	reserving sync.Mutex // held while a job's share of holds changes
	removing  sync.Mutex // held while files of a deleted job are removed; before mu

	outbox      outbox
	peerGone    chan struct{} // another server's heartbeats have ended
	tokenOffset atomic.Uint64 // see [Node.token]

	seals   map[string]*sealing // by file; guarded by mu
	sealing sync.WaitGroup
}

// Ready returns nil while the node serves, else why it does not.
func (n *Node) Ready() error {
	switch {
	case !n.opts.Data.Connected() || !n.opts.Control.Connected():
		return fmt.Errorf("node %s is not connected to the broker", n.opts.Name)
	case !n.held.Load():
		return fmt.Errorf("node %s waits for its lease: an earlier process of its name may still have it", n.opts.Name)
	}
	return nil
}

// NewNode returns a node that Run will start.
func NewNode(o Options) (*Node, error) {
	if err := comm.ValidToken(o.Name); err != nil {
		return nil, fmt.Errorf("node name: %w", err)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.LeaseTTL == 0 {
		o.LeaseTTL = 3 * time.Second
	}
	return &Node{opts: o, retell: make(chan struct{}, 1), outbox: outbox{filled: make(chan struct{}, 1)}, peerGone: make(chan struct{}, 1),
		jobs: map[string]*jobRun{}, seals: map[string]*sealing{}}, nil
}

// Run takes the node's lease, then takes part in every job until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	unlock, err := checkpoint.Lock(n.opts.Dir)
	if err != nil {
		return fmt.Errorf("node %s: %w", n.opts.Name, err)
	}
	defer unlock() // nothing was written since the lock was taken
	n.lock = checkpoint.LockID(n.opts.Dir)
	n.inspectStore(ctx) // before jobs can be placed here
	lease, err := n.takeLease(ctx)
	if err != nil {
		return err
	}
	n.held.Store(true)
	n.lease.Store(n.token(lease.Revision()))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { lease = n.keepLease(ctx, lease); return nil })
	g.Go(func() error { return n.exchangeHeartbeats(ctx) })
	g.Go(func() error { return n.watchJobs(ctx, g) })
	g.Go(func() error { return n.keepFirsts(ctx) })
	err = g.Wait()
	n.sealing.Wait()
	release, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if rerr := lease.Release(release); rerr != nil {
		n.opts.Logger.Debug("lease not released; it expires by itself", "err", rerr)
	}
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// keepLease renews the lease. When it is lost (the broker was away for longer
// than its time) a new one is taken; what the node owns is guarded by epochs. It returns the last one.
func (n *Node) keepLease(ctx context.Context, lease authority.Lease) authority.Lease {
	t := time.NewTicker(n.opts.LeaseTTL / 3)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return lease
		case <-n.retell:
			_ = lease.Release(ctx) // else it keeps its text, and jobs that are placed here move
		case <-t.C:
		}
		err := lease.Renew(ctx)
		if errors.Is(err, authority.ErrLeaseLost) {
			l, lerr := n.opts.Auth.Lease(ctx, admin.NodePrefix+n.opts.Name, n.says(), n.opts.LeaseTTL)
			if lerr == nil {
				lease = l
				n.lease.Store(n.token(l.Revision()))
				err = nil
			}
			n.held.Store(lerr == nil)
		}
		if err != nil && ctx.Err() == nil {
			n.opts.Logger.Warn("lease not renewed", "err", err)
		}
	}
}

// watchJobs starts this node's part of every job in the authority.
func (n *Node) watchJobs(ctx context.Context, g *errgroup.Group) error {
	entries, err := n.opts.Auth.Watch(ctx, admin.JobPrefix)
	for errors.Is(err, authority.ErrUnavailable) && admin.Pause(ctx, 200*time.Millisecond) {
		n.opts.Logger.Warn("waiting for the store to list the jobs", "err", err)
		entries, err = n.opts.Auth.Watch(ctx, admin.JobPrefix)
	}
	if err != nil {
		return fmt.Errorf("watch jobs: %w", err)
	}
	audit := sync.OnceFunc(func() { g.Go(func() error { n.auditEnded(ctx); return nil }) })
	for e := range entries {
		name, ok := strings.CutPrefix(e.Key, admin.JobPrefix)
		if !ok { // the marker
			n.removeAllDeleted(ctx)
			n.reportOrphans(ctx)
			audit()
			continue
		}
		n.mu.Lock()
		old := n.jobs[name]
		n.mu.Unlock()
		if old != nil && !e.Deleted && old.stands == e.Revision {
			continue // seen again
		}
		if old != nil { // it was withdrawn, and its name may be another job's now
			old.cancel()
			<-old.ended
			n.mu.Lock()
			delete(n.jobs, name)
			n.mu.Unlock()
		}
		if e.Deleted {
			n.removeAllDeleted(ctx)
			continue
		}
		rec, err := job.DecodeRecord(e.Value)
		if err == nil {
			err = n.claimFolder(ctx, name, e)
		}
		if err != nil {
			n.opts.Logger.Error("job cannot run here", "key", e.Key, "err", err)
			continue
		}
		run, err := newJobRun(n, rec)
		if err != nil {
			n.opts.Logger.Error("job cannot run here", "job", rec.Name, "err", err)
			continue
		}
		run.stands, run.ended = e.Revision, make(chan struct{})
		ctx, cancel := context.WithCancel(ctx)
		run.cancel = cancel
		n.mu.Lock()
		n.jobs[rec.Name] = run
		n.mu.Unlock()
		g.Go(func() error {
			defer cancel()
			defer close(run.ended)
			run.Run(ctx)
			return nil
		})
	}
	if ctx.Err() == nil {
		return fmt.Errorf("the watch for jobs ended: %w", authority.ErrStoreLost)
	}
	return nil
}

// says is the text of this node's lease.
func (n *Node) says() []byte {
	b, err := json.Marshal(admin.Lease{Leaving: n.leaving.Load() != stays, Versions: protocol.OwnVersions(), Memory: n.opts.Memory, Lock: n.lock, Where: n.where()})
	if err != nil {
		panic(err) // numbers can be written
	}
	return b
}

// nextRun names this process for a job whose part here starts, or starts anew.
func (n *Node) nextRun() ledger.Server {
	return ledger.Server{Node: n.opts.Name, Process: n.lease.Load(), Run: n.started.Add(1)}
}

// memoryFor is how many bytes the shards of other jobs leave to one; 0: unknown.
func (n *Node) memoryFor(r *jobRun) int64 {
	if n.opts.Memory == 0 || n.opts.OneMachine {
		return 0
	}
	return max(1, n.opts.Memory-n.holds.Load()+r.holds.Load())
}

// runs are the jobs, by name.
func (n *Node) runs() []*jobRun {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.jobs), func(a, b *jobRun) int { return cmp.Compare(a.rec.Name, b.rec.Name) })
}

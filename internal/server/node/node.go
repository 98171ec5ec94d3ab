// Package node runs shards and coordinators on a parameter server. Its drivers own the goroutines, connections,
// files and clocks around the pure state machines of packages shard, coord and host. To follow a push, start at
// [shardDriver.Run].
package node

import (
	"cmp"
	"context"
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
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/trace"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/ctl"
	"tributary/internal/server/store"
)

// Options configure a node.
type Options struct {
	// Compiler turns job records into plans. Package cluster supplies a default.
	Compiler protocol.Compiler
	Name     string // unique among the nodes; letters, digits, - and _
	Dir      string // where this node stores checkpoints and metrics
	// Data carries tensors, Control everything small, so that a heartbeat never
	// queues behind a gradient.
	Data, Control comm.Conn
	// Direct is the address at which workers reach Data without the broker ([direct.Endpoint.Address]), or "" if there
	// is none.
	Direct string
	// Access returns the token that admits a worker to the Direct address ([direct.Endpoint.Admit]). It is called when
	// the worker requests the address through the broker. If Access is nil, workers need credentials.
	Access func(job, worker string) (token string)
	// Grant, if set, replaces Access, and also admits other servers, which copy checkpoints ([direct.Endpoint.Grant]).
	Grant func(direct.AccessRequest) (token string)
	// DialWithToken, if set, replaces Dial. The token comes from the other server's Grant, and is "" if that
	// server issues none.
	DialWithToken func(ctx context.Context, address, job, token string) (comm.Conn, error)
	// Dial connects to another server's Direct address to copy checkpoints. If it is nil, copies go through the broker.
	Dial     func(ctx context.Context, address string) (comm.Conn, error)
	Auth     authority.Authority
	Logger   *slog.Logger
	LeaseTTL time.Duration // default 3 s
	// Admitted, if set, is called when the node has its folder and its name, before it runs any job. An error ends it.
	Admitted func() error
	// Report is the directory in which this node's coordinators write metrics.jsonl and decisions.jsonl. The default is
	// Dir/<job>.
	Report string
	// Slow, if above 1, slows all work of the node's shards by this factor, to simulate a straggler.
	Slow int
	// Memory is the number of bytes that this process may use, for the placement of jobs, or 0 if unknown.
	Memory int64
	// TrainingMachines is the number of machines that run the workers of this node's jobs, if the node's machine is one of
	// them, and else 0. Those workers use a part of Memory, which checkpoint buffers leave free.
	TrainingMachines int
	// OneMachine is true if all servers share a disk and exit together, as in `tributary up`. Checkpoints then have one copy,
	// and shards never move.
	OneMachine bool
	// Standby is true if the node takes shards only while the other nodes cannot hold them. It still takes copies.
	Standby bool
	// LostAt is the highest revision of a store that was lost while this process ran, or 0 if none was lost.
	LostAt uint64
	// Wait is how long a starting node waits for an unresponsive store. The default is four times LeaseTTL.
	Wait time.Duration
	// Release names the release of the program in `tributary nodes`.
	Release string
	// Trace, if set, records when this node receives, handles and sends tensors.
	Trace *trace.Log
}

// Node is one parameter-server process.
type Node struct {
	opts     Options
	held     atomic.Bool // whether the node holds its lease
	mu       sync.Mutex
	refusals sync.Map           // job name → the reason why this node cannot run the job
	jobs     map[string]*jobRun // guarded by mu

	lock   string      // ID of the lock on the node's folder
	second atomic.Bool // another process holds the lease and answers for this name

	lease   atomic.Uint64             // fencing token from the last acquisition of the lease
	retell  chan struct{}             // signaled when the lease's value must be updated
	started atomic.Uint64             // counts the starts of jobs here
	leaving atomic.Int32              // stays, drains or exits
	lostAt  atomic.Pointer[time.Time] // see [Node.SetNotice]; nil without a notice
	holds   atomic.Int64              // bytes that are reserved for all shards on this node
	workers atomic.Int64              // bytes that this machine's workers need for the jobs whose shards run here
	states  atomic.Int64              // bytes of states that those reservations lack; see [stateMemory]

	whyUnfit atomic.Value // a string; see [Node.unfit]

	streams     comm.Carried // on the connections of its backups
	unreachable sync.Map     // the servers and addresses that [Node.warnOfUnreachable] has named

	reserving sync.Mutex // held while a job's share of holds changes
	removing  sync.Mutex // held while files of a deleted job are removed; before mu

	draining    draining
	outbox      outbox
	interest    interest
	peerGone    chan struct{} // another server's heartbeats have ended
	tokenOffset atomic.Uint64 // see [Node.token]

	seals   map[string]*sealing // by file; guarded by mu
	sealing sync.WaitGroup
	readers readers
}

// Ready returns nil if the node is fit, is connected and holds its lease, and otherwise an error that explains why it
// is not ready.
func (n *Node) Ready() error {
	switch why := n.unfit(); {
	case why != "":
		return fmt.Errorf("node %s is unfit: %s", n.opts.Name, why)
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
	if o.Compiler == nil {
		return nil, errors.New("node: Options.Compiler is not set; cluster.NewNode supplies the default")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.LeaseTTL == 0 {
		o.LeaseTTL = 3 * time.Second
	}
	return &Node{opts: o, retell: make(chan struct{}, 1), outbox: outbox{filled: make(chan struct{}, 1)}, peerGone: make(chan struct{}, 1),
		interest: interest{needs: map[*hostDriver]bool{}, changed: make(chan struct{}, 1)},
		jobs:     map[string]*jobRun{}, seals: map[string]*sealing{}, readers: readers{of: map[string]*hold{}}}, nil
}

// Run locks the node's folder, acquires its lease, and then runs this node's share of every job until ctx is done.
func (n *Node) Run(ctx context.Context) error {
	if n.opts.Data == nil || n.opts.Control == nil || n.opts.Auth == nil {
		return fmt.Errorf("node %s has no connections or no store: set Data, Control and Auth in its Options", n.opts.Name)
	}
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
	if n.opts.Admitted != nil {
		if err := n.opts.Admitted(); err != nil {
			return errors.Join(err, lease.Release(ctx))
		}
	}
	n.held.Store(true)
	n.lease.Store(n.token(lease.Revision()))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { lease = n.keepLease(ctx, lease); return nil })
	g.Go(func() error { return n.receiveHeartbeats(ctx) })
	g.Go(func() error { return n.sendHeartbeats(ctx) })
	g.Go(func() error { return n.watchJobs(ctx, g) })
	g.Go(func() error { return n.migrateValues(ctx) })
	g.Go(func() error { return n.keepRemovingForgotten(ctx) })
	if !n.opts.OneMachine { // No other server could do better.
		g.Go(func() error { return n.watchFitness(ctx) })
	}
	err = g.Wait()
	n.sealing.Wait()
	n.readers.release(func(string) bool { return true })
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

// watchJobs watches the jobs in the store, and starts, restarts or stops this node's share of each job as its entry
// changes.
// It fails if its watch is lost for good.
func (n *Node) watchJobs(ctx context.Context, g *errgroup.Group) error {
	entries, err := n.opts.Auth.Watch(ctx, store.JobPrefix)
	for errors.Is(err, authority.ErrUnavailable) && ctl.Sleep(ctx, 200*time.Millisecond) {
		n.opts.Logger.Warn("waiting for the store to list the jobs", "err", err)
		entries, err = n.opts.Auth.Watch(ctx, store.JobPrefix)
	}
	if err != nil {
		return fmt.Errorf("watch jobs: %w", err)
	}
	audit := sync.OnceFunc(func() { g.Go(func() error { n.auditEnded(ctx); return nil }) })
	for e := range entries {
		name, ok := strings.CutPrefix(e.Key, store.JobPrefix)
		if !ok { // the marker that follows the initial entries
			names, _ := n.folders() // an unavailable disk is reported elsewhere
			n.removeDeletedAmong(ctx, names...)
			n.reportOrphans(ctx)
			audit()
			continue
		}
		n.mu.Lock()
		old := n.jobs[name]
		n.mu.Unlock()
		if old != nil && !e.Deleted && old.stands == e.Revision {
			continue // the entry has not changed
		}
		if old != nil { // the job was removed or replaced
			old.cancel()
			<-old.ended
			n.mu.Lock()
			delete(n.jobs, name)
			n.mu.Unlock()
		}
		n.refusals.Delete(name)
		if e.Deleted {
			n.removeDeletedAmong(ctx, name)
			n.reportIfHalted(ctx, name)
			continue
		}
		rec, err := n.opts.Compiler.Decode(e.Value)
		if err != nil {
			n.refuse(name, err)
		} else {
			err = n.claimFolder(ctx, name, e)
		}
		if err != nil {
			n.opts.Logger.Error("job cannot run here", "key", e.Key, "err", err)
			continue
		}
		run, err := newJobRun(n, rec)
		if err != nil {
			n.refuse(name, err)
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

// nextRun returns a new identity for this server, to be used when its share of a job starts or restarts.
func (n *Node) nextRun() ledger.Server {
	return ledger.Server{Node: n.opts.Name, Process: n.lease.Load(), Run: n.started.Add(1)}
}

// memoryFor returns the bytes of this node's memory that are available to the job r after the reservations of other
// jobs. It returns 0 if no limit applies.
func (n *Node) memoryFor(r *jobRun) int64 {
	if n.opts.Memory == 0 || n.opts.OneMachine {
		return 0
	}
	return max(1, n.opts.Memory-n.holds.Load()+r.holds.Load())
}

// runs returns the jobs on this node, sorted by name.
func (n *Node) runs() []*jobRun {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.jobs), func(a, b *jobRun) int { return cmp.Compare(a.rec.Name, b.rec.Name) })
}

package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/wire"
	"tributary/internal/base/runstore"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/job"
)

// memoryCluster stands for the brokers of one store. Messages need one of them, and the store needs a leader.
type memoryCluster struct {
	size    int
	up      atomic.Int32
	store   authority.Authority
	network *comm.Memory
	nodes   sync.Map // a *cluster.Node for the name of each live server

	subscribers sync.Map // has a *subscriber as each key

	mu      sync.Mutex // guards the following fields, and those of the brokers
	brokers []*memoryBroker
	exists  bool // All brokers have been up together, which NATS needs to create the store.
}

// hasMajority reports whether the store has a leader, by the rule of real brokers. The leader fills the empty ones.
func (c *memoryCluster) hasMajority() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	filled := 0
	for _, b := range c.brokers {
		if b.filled {
			filled++
		}
	}
	if !runstore.Elects(c.size, len(c.brokers), filled) {
		return false
	}
	for _, b := range c.brokers {
		if !b.filled && (!c.exists || !b.lags.Load()) {
			b.fill()
		}
	}
	c.exists = true
	return true
}

// memoryBroker implements [ownBroker].
type memoryBroker struct {
	cluster *memoryCluster
	close   func() error
	lags    *atomic.Bool
	replica string // the file that stands for its replica; "" for a stand-in
	filled  bool
}

func (b *memoryBroker) fill() {
	if b.filled = true; b.replica != "" {
		_ = os.WriteFile(b.replica, nil, 0o600) // The folder of a killed machine may be gone.
	}
}

func (b *memoryBroker) Ready() error {
	if !b.cluster.hasMajority() || b.lags.Load() {
		return errors.New("the broker lags")
	}
	return nil
}

func (*memoryBroker) Clients() int            { return 0 }
func (*memoryBroker) ClientsNamed(string) int { return 0 }
func (b *memoryBroker) Close() error          { return b.close() }

func (b *boot) startBroker(o broker.Options) (ownBroker, error) {
	if o.StoreDir == "" { // a stand-in
		if b.w.refusesStandIns.Load() {
			return nil, errors.New("the stand-in is refused")
		}
		c, err := b.w.clusterNamed(o.Cluster.Name, o.Cluster.Size)
		return b.addBroker(c, ""), err
	}
	path := filepath.Join(o.StoreDir, "store")
	stored, _ := os.ReadFile(path)
	name := cmp.Or(string(stored), o.Cluster.Name, time.Now().String())
	clients, clientsErr := b.occupy(o.Port)
	routes, routesErr := b.occupy(o.Port + machines.RoutePort)
	if err := errors.Join(clientsErr, routesErr, os.MkdirAll(o.StoreDir, 0o755), os.WriteFile(path, []byte(name), 0o600)); err != nil {
		return nil, err
	}
	c, err := b.w.clusterNamed(name, max(1, o.Cluster.Size))
	return b.addBroker(c, filepath.Join(o.StoreDir, "replica"), clients, routes), err
}

func (b *boot) addBroker(c *memoryCluster, replica string, ports ...io.Closer) ownBroker {
	added := &memoryBroker{cluster: c, lags: &b.lags, replica: replica, filled: rundir.Exists(replica)}
	added.close = sync.OnceValue(func() (err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.up.Add(-1)
		c.brokers = slices.DeleteFunc(c.brokers, func(other *memoryBroker) bool { return other == added })
		for _, port := range ports {
			err = errors.Join(err, port.Close())
		}
		return err
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up.Add(1)
	c.brokers = append(c.brokers, added)
	context.AfterFunc(b.alive, func() { added.close() })
	return added
}

// clusterNamed returns a cluster, which it creates if necessary. Revisions begin at the time, as with real brokers.
func (w *world) clusterNamed(name string, size int) (_ *memoryCluster, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.clusters[name] == nil {
		w.clusters[name] = &memoryCluster{size: size, store: authority.NewMemory(nil), network: comm.NewMemory()}
		err = admin.RaiseTokens(context.Background(), w.clusters[name].store, uint64(time.Now().UnixMilli()))
	}
	return w.clusters[name], err
}

// workingCluster returns the cluster whose store works, or nil.
func (w *world) workingCluster() *memoryCluster {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clusters {
		if c.hasMajority() {
			return c
		}
	}
	return nil
}

func (b *boot) connect(ctx context.Context, r *runCluster, _ *slog.Logger) error {
	for admin.Sleep(ctx, wake.Grid) {
		if c := b.w.workingCluster(); c != nil {
			b.cluster.Store(c)
			r.auth, r.servers = b.link(), b.link()
			return nil
		}
	}
	return ctx.Err()
}

func (b *boot) serve(ctx context.Context, o cluster.Options, at serverAccess, up func(*cluster.Node)) error {
	ctx, cancel := b.whileAlive(ctx)
	defer cancel()
	port, err := b.occupy(at.port)
	if err != nil {
		return err
	}
	defer port.Close()
	link := b.link()
	conn := link.dial(o.Name)
	defer conn.Close()
	o.Data, o.Control, o.Auth = conn, conn, link
	node, err := cluster.NewNode(o)
	if err != nil {
		return err
	}
	link.nodes.Store(o.Name, node)
	context.AfterFunc(ctx, func() { link.nodes.CompareAndDelete(o.Name, node) })
	up(node)
	return node.Run(ctx)
}

// memoryLink is one process's way to a cluster. It implements [authority.Authority] and [servers].
type memoryLink struct {
	*memoryCluster
	alive context.Context
}

func (b *boot) link() memoryLink { return memoryLink{b.cluster.Load(), b.alive} }

func (l memoryLink) brokers() []string { return nil }
func (l memoryLink) isConnected() bool { return l.alive.Err() == nil && l.up.Load() > 0 }

type memoryConn struct {
	comm.Conn
	link memoryLink
}

func (l memoryLink) dial(name string) comm.Conn { return memoryConn{l.network.Connect(name), l} }

func (c memoryConn) Connected() bool { return c.link.isConnected() && c.Conn.Connected() }

func (c memoryConn) Publish(subject string, h *wire.Header, payload []byte) error {
	if !c.link.isConnected() {
		return comm.ErrDisconnected
	}
	return c.Conn.Publish(subject, h, payload)
}

// reachStore returns an error unless the store answers this process.
func (l memoryLink) reachStore() error {
	if !l.isConnected() || !l.hasMajority() {
		return authority.ErrUnavailable
	}
	return nil
}

// inStore calls a method of the store if that answers.
func inStore[A, R any](ctx context.Context, l memoryLink, method func(context.Context, A) (R, error), argument A) (none R, _ error) {
	if err := l.reachStore(); err != nil {
		return none, err
	}
	return method(ctx, argument)
}

func (l memoryLink) Get(ctx context.Context, key string) (authority.Entry, error) {
	return inStore(ctx, l, l.store.Get, key)
}

func (l memoryLink) CAS(ctx context.Context, op authority.Op) (uint64, error) {
	return inStore(ctx, l, l.store.CAS, op)
}

func (l memoryLink) Batch(ctx context.Context, ops []authority.Op) (uint64, error) {
	return inStore(ctx, l, l.store.Batch, ops)
}

func (l memoryLink) List(ctx context.Context, prefix string) ([]authority.Entry, error) {
	return inStore(ctx, l, l.store.List, prefix)
}

func (l memoryLink) Watch(ctx context.Context, prefix string) (<-chan authority.Entry, error) {
	return inStore(ctx, l, l.store.Watch, prefix)
}

func (l memoryLink) Lease(ctx context.Context, key string, value []byte, ttl time.Duration) (authority.Lease, error) {
	if err := l.reachStore(); err != nil {
		return nil, err
	}
	lease, err := l.store.Lease(ctx, key, value, ttl)
	if err != nil {
		return nil, err
	}
	return memoryLease{lease, l}, nil
}

type memoryLease struct {
	authority.Lease
	link memoryLink
}

func (l memoryLease) Renew(ctx context.Context) error {
	if err := l.link.reachStore(); err != nil {
		return err
	}
	return l.Lease.Renew(ctx)
}

func (l memoryLease) Release(ctx context.Context) error {
	if err := l.link.reachStore(); err != nil {
		return err
	}
	return l.Lease.Release(ctx)
}

func (l memoryLink) Received() uint64 { return 0 }

func (l memoryLink) Ask(ctx context.Context, server, what string, req []byte, out any) error {
	node, isUp := l.nodes.Load(server)
	if !isUp || !l.isConnected() || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%s does not answer", server))
	}
	return node.(*cluster.Node).Answer(what, req, out)
}

func (l memoryLink) askCoordinator(ctx context.Context, what, args string, out any) error {
	for server := range l.nodes.Range {
		if err := l.Ask(ctx, server.(string), what, []byte(strings.TrimSpace(jobName+" "+args)), out); !admin.Unreached(err) {
			return err
		}
	}
	return cmp.Or(ctx.Err(), errors.New("no coordinator answers"))
}

func (l memoryLink) Status(ctx context.Context, _ *job.Record) (s watch.Status, err error) {
	err = l.askCoordinator(ctx, "status", "", &s)
	return s, err
}

func (l memoryLink) command(ctx context.Context, _ *job.Record, what string, out any) error {
	for {
		if err := l.askCoordinator(ctx, what, "", out); !admin.Unreached(err) || !admin.Sleep(ctx, 4*retryEvery) {
			return err
		}
	}
}

func (l memoryLink) history(ctx context.Context, _ *job.Record, since watch.Mark) (news watch.News, _ error) {
	mark, _ := json.Marshal(since)
	err := l.askCoordinator(ctx, "history", string(mark), &news)
	return news, err
}

func (l memoryLink) rebalance(ctx context.Context, _ *job.Record) error {
	return l.askCoordinator(ctx, "rebalance", "patient", nil)
}

func (l memoryLink) Resume(ctx context.Context, rec *job.Record, from string) error {
	for asked := ""; ctx.Err() == nil; admin.Sleep(ctx, retryEvery) {
		var s watch.Status
		if err := l.command(ctx, rec, "status", &s); err != nil || !s.Ended() && s.State != watch.Stopping && s.Decisions > 0 {
			return err
		}
		if asked != s.Coordinator && l.askCoordinator(ctx, "resume", from, nil) == nil {
			asked = s.Coordinator
		}
	}
	return admin.ErrPending
}

func (l memoryLink) Purge(ctx context.Context, servers []string, job string) (err error) {
	for _, server := range servers {
		for done := false; !done && err == nil; admin.Sleep(ctx, retryEvery) {
			err = l.Ask(ctx, server, "purge", []byte(job), &done)
		}
	}
	return err
}

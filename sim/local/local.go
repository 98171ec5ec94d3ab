// Package local runs a whole cluster inside one process, over the in-process transport, for examples, tests and
// experiments. It runs the real servers. Only the network, the coordination store and the processes are replaced.
package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/client"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/job/plan"
)

// Options configure a cluster.
type Options struct {
	Servers int          // default 1
	Dir     string       // where servers keep checkpoints; empty: a temporary folder that Close removes
	Logger  *slog.Logger // nil discards
}

// Cluster is a set of running servers. Its methods may be called concurrently.
type Cluster struct {
	net    *comm.Memory
	auth   authority.Authority
	cancel context.CancelFunc
	group  *errgroup.Group
	link   comm.Conn // the connection that Fetch uses
	nodes  map[string]*cluster.Node
	remove string
}

// Start starts servers, which live until Close or the end of ctx.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	c := &Cluster{net: comm.NewMemory(), auth: authority.NewMemory(nil), nodes: map[string]*cluster.Node{}}
	if o.Dir == "" {
		dir, err := os.MkdirTemp("", "tributary-local-")
		if err != nil {
			return nil, fmt.Errorf("local cluster: %w", err)
		}
		o.Dir, c.remove = dir, dir
	}
	ctx, c.cancel = context.WithCancel(ctx)
	c.group, ctx = errgroup.WithContext(ctx)
	c.link = c.net.Connect("reader")
	for i := range max(1, o.Servers) {
		name := fmt.Sprintf("ps-%d", i+1)
		data, control := c.net.Connect(name+" data"), c.net.Connect(name+" control")
		n, err := cluster.NewNode(cluster.Options{Name: name, Dir: filepath.Join(o.Dir, name), Data: data, Control: control, Auth: c.auth, Logger: o.Logger, OneMachine: true})
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.nodes[name] = n
		c.group.Go(func() error { return errors.Join(n.Run(ctx), data.Close(), control.Close()) })
	}
	return c, nil
}

// Connect returns a connection for a worker. The caller must close it.
func (c *Cluster) Connect(name string) comm.Conn { return c.net.Connect(name) }

// Submit submits a job. It first waits until as many servers are up as the job needs.
func (c *Cluster) Submit(ctx context.Context, r *job.Record) (*job.Record, error) {
	return c.submit(ctx, r, nil)
}

// SubmitFrom is like Submit, for a job that begins with the given parameters.
func (c *Cluster) SubmitFrom(ctx context.Context, r *job.Record, params []float32) (*job.Record, error) {
	return c.submit(ctx, r, &admin.First{Params: admin.Values(params), Ask: func(_ context.Context, node, what string, req []byte, out any) error {
		return c.nodes[node].Answer(what, req, out)
	}})
}

func (c *Cluster) submit(ctx context.Context, r *job.Record, first *admin.First) (*job.Record, error) {
	for r.Spec.Servers == 0 { // The job uses all servers, so wait for all of them.
		if up, _ := admin.Nodes(ctx, c.auth); len(up) == len(c.nodes) || !admin.Sleep(ctx, time.Millisecond) {
			break
		}
	}
	for {
		placed, err := admin.SubmitFrom(ctx, c.auth, r, first)
		if !errors.Is(err, admin.ErrTooFewNodes) {
			return placed, err
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(err, ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Fetch reads the model of a job that has ended.
func (c *Cluster) Fetch(ctx context.Context, r *job.Record) (*client.Snapshot, error) {
	p, err := plan.Compile(r)
	if err != nil {
		return nil, err
	}
	return client.Fetch(ctx, c.link, c.link, p)
}

// Close stops the servers and waits for them.
func (c *Cluster) Close() error {
	c.cancel()
	err := errors.Join(c.group.Wait(), c.link.Close())
	if c.remove != "" {
		err = errors.Join(err, os.RemoveAll(c.remove))
	}
	return err
}

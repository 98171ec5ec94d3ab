// Package cluster starts a parameter server that runs the jobs of package job. It connects package node, which runs
// plans, to package plan, which compiles them.
package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/server/node"
	"tributary/internal/server/store"
	"tributary/job"
	"tributary/job/plan"
)

type (
	// Options configure a node.
	Options = node.Options
	// Node is one parameter-server process.
	Node = node.Node
	// ShardStats holds the running totals of one shard.
	ShardStats = node.ShardStats
	// Health describes the connections, jobs and message counts of a node.
	Health = node.Health
	// Part holds a node's measurements of one job.
	Part = node.Part
	// Traffic counts the bytes and messages on a node's connections.
	Traffic = node.Traffic
)

// NewNode returns a node that [Node.Run] starts. If o has no Compiler, the node uses [plan.Compiler].
func NewNode(o Options) (*Node, error) {
	if o.Compiler == nil {
		o.Compiler = plan.Compiler{}
	}
	return node.NewNode(o)
}

// StatsOf requests the shard statistics of a job from every node that holds one of its shards. It omits backups.
func StatsOf(ctx context.Context, nc *nats.Conn, rec *job.Record) ([]ShardStats, error) {
	var all []ShardStats
	for _, node := range admin.WhereIs(ctx, nc, rec).Nodes() {
		var part []ShardStats
		if err := admin.Ask(ctx, nc, node, "stats", []byte(rec.Name), &part); err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(part, func(s ShardStats) bool { return s.Backup })...)
	}
	return all, nil
}

// RestoreOutdated restores a job from the folders of servers that are not running, if the store is older than
// these or lacks the job. folders maps the servers' names to their folders. It returns nil if there is nothing to restore.
func RestoreOutdated(ctx context.Context, a authority.Authority, name string, folders map[string]string) (*admin.Restoration, error) {
	nodes := map[string]*Node{}
	var servers []string
	for server, dir := range folders {
		n, err := NewNode(Options{Name: server, Dir: dir, Auth: a, OneMachine: true})
		if err == nil {
			err = n.HaltIfOutdated(ctx, name)
		}
		if err != nil {
			return nil, err
		}
		nodes[server], servers = n, append(servers, server)
	}
	if _, err := admin.Job(ctx, a, name); !errors.Is(err, admin.ErrNoJob) {
		return nil, err
	}
	if err := store.RaiseTokens(ctx, a, uint64(time.Now().UnixMilli())); err != nil { // there is no lease to show the store's revision
		return nil, err
	}
	ask := func(_ context.Context, server, what string, req []byte, out any) error {
		return nodes[server].Answer(what, req, out)
	}
	all, err := admin.PlanRestore(ctx, ask, a, servers, name)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	if all[0].Err != nil {
		return nil, all[0].Err
	}
	return &all[0], all[0].Do(ctx, a)
}

// Package cluster starts a parameter server that runs the jobs of package job. It forwards to package node, which
// has the implementation.
package cluster

import (
	"context"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/node"
	"tributary/job"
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

// NewNode returns a node that is ready to run.
func NewNode(o Options) (*Node, error) { return node.NewNode(o) }

// StatsOf asks the servers of a job for the statistics of its shards.
func StatsOf(ctx context.Context, nc *nats.Conn, rec *job.Record) ([]ShardStats, error) {
	return node.StatsOf(ctx, nc, rec)
}

// RestoreOutdated restores the named job from the servers' folders if they are newer than the store.
func RestoreOutdated(ctx context.Context, a authority.Authority, name string, folders map[string]string) (*admin.Restoration, error) {
	return node.RestoreOutdated(ctx, a, name, folders)
}

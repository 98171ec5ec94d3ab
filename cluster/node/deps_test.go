package node

import (
	"testing"

	"tributary/internal/deptest"
)

// Who owns what knows no model and no data.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "checkpoint", "cluster/admin", "cluster/authority", "cluster/node/coord", "cluster/host", "cluster/node/metrics", "cluster/place", "cluster/restore", "cluster/roster", "comm", "comm/trace", "comm/wire", "estimate", "fedopt", "internal/bounded", "internal/rng", "internal/seeded", "internal/shell", "internal/shm", "internal/vec", "job", "job/plan", "layout", "ledger", "measure", "objective", "objective/rl", "optim", "prefer", "protocol", "role", "round", "search", "shard", "shard/model", "snapshot", "tape", "watch", "world", "world/letters", "world/points", "world/mdp")
	deptest.Without(t, "github.com/prometheus/client_golang/prometheus") // cluster/prom is for servers alone
}

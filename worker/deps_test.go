package worker

import (
	"testing"

	"tributary/internal/deptest"
)

// The built-in worker is a user of the client, not of the cluster.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "checkpoint", "client", "comm", "comm/trace", "comm/wire", "dataset", "estimate", "fedopt", "internal/bounded", "internal/rng", "internal/seeded", "internal/shell", "internal/shm", "internal/vec", "job", "job/jobfile", "job/plan", "layout", "ledger", "measure", "objective", "objective/rl", "optim", "prefer", "protocol", "role", "round", "search", "search/landscape", "shard", "snapshot", "tape", "train", "watch", "world", "world/letters", "world/points", "world/mdp")
}

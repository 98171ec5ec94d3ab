package coord

import (
	"testing"

	"tributary/internal/deptest"
)

// The coordinator knows no network, disk, clock or log, and no model.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "cluster/place", "cluster/roster", "comm/wire", "estimate", "fedopt", "internal/bounded", "internal/rng", "internal/seeded", "internal/shell", "internal/vec", "job", "job/plan", "layout", "ledger", "measure", "objective", "objective/rl", "optim", "prefer", "protocol", "role", "round", "search", "shard", "snapshot", "tape", "watch", "world", "world/letters", "world/points", "world/mdp")
	deptest.Pure(t)
}

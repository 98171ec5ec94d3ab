package plan

import (
	"testing"

	"tributary/internal/deptest"
)

// Workers carry the plan: no YAML, no coordinator.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "comm/wire", "estimate", "fedopt", "internal/bounded", "internal/rng", "internal/seeded", "internal/vec", "job", "layout", "ledger", "measure", "objective", "objective/rl", "optim", "prefer", "protocol", "role", "round", "search", "shard", "snapshot", "tape", "world", "world/letters", "world/points", "world/mdp")
	deptest.Pure(t)
}

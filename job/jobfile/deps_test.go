package jobfile

import (
	"testing"

	"tributary/internal/deptest"
)

// A job file is read without a disk.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "estimate", "fedopt", "internal/bounded", "internal/rng", "internal/seeded", "internal/vec", "job", "layout", "ledger", "measure", "objective", "objective/rl", "optim", "prefer", "role", "round", "search", "tape", "world", "world/letters", "world/points", "world/mdp")
	deptest.Pure(t, "go.yaml.in/yaml/v3")
}

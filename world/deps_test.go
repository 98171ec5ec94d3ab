package world

import (
	"testing"

	"tributary/internal/deptest"
)

// Worlds know no model, job or file.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate/solve", "internal/rng", "internal/seeded", "internal/vec", "layout", "measure", "objective", "objective/rl", "optim", "prefer", "role", "tape", "world/mdp")
	deptest.Pure(t)
}

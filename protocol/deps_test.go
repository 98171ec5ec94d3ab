package protocol

import (
	"testing"

	"tributary/internal/deptest"
)

// Workers and servers both carry this.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "comm/wire", "internal/bounded", "internal/rng", "internal/seeded", "internal/vec", "layout", "ledger", "optim", "role", "round")
	deptest.Pure(t)
}

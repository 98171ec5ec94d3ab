package model

import (
	"testing"

	"tributary/internal/deptest"
)

// The model knows no decisions, network, disk, clock or log.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "comm/wire", "internal/bounded", "internal/rng", "internal/seeded", "internal/vec", "layout", "ledger", "optim", "protocol", "role", "round", "snapshot")
	deptest.Pure(t)
}

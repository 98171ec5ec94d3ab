package shard

import (
	"testing"

	"tributary/internal/deptest"
)

// A shard knows no network, disk, clock or log, nor who owns it.
func TestDeps(t *testing.T) {
	deptest.Ours(t, "aggregate", "aggregate/solve", "comm/wire", "internal/bounded", "internal/rng", "internal/seeded", "internal/vec", "layout", "ledger", "optim", "protocol", "role", "round", "search", "shard/model", "snapshot")
	deptest.Pure(t)
}

package main

import (
	"testing"

	"tributary/internal/deptest"
)

// The worker's program does not link the server.
func TestDeps(t *testing.T) {
	deptest.Without(t, "tributary/shard", "tributary/cluster", "tributary/cluster/node/coord")
}

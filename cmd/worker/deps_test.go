package main

import (
	"testing"

	"tributary/internal/test/deptest"
)

// The worker's program does not link the server.
func TestDeps(t *testing.T) {
	deptest.Without(t, "tributary/shard", "tributary/internal/server/cluster", "tributary/internal/server/coord")
}

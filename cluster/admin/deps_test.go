package admin

import (
	"testing"

	"tributary/internal/deptest"
)

// Worker programs carry this, and no server.
func TestDeps(t *testing.T) {
	deptest.Without(t, "tributary/cluster", "tributary/cluster/node/coord", "tributary/shard")
}

package admin

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Worker programs carry this, and no server.
func TestDeps(t *testing.T) {
	deptest.Without(t, "tributary/internal/server/cluster", "tributary/internal/server/coord", "tributary/shard")
}

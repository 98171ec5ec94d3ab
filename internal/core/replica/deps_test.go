package replica

import (
	"testing"

	"tributary/internal/test/deptest"
)

// A replica uses no network, disk, clock or log.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

package coord

import (
	"testing"

	"tributary/internal/test/deptest"
)

// The coordinator knows no network, disk, clock or log, and no model.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

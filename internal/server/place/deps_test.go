package place

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Placement is a pure function.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

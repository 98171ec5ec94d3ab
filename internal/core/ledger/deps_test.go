package ledger

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Decisions are plain data.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

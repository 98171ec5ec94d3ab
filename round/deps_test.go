package round

import (
	"testing"

	"tributary/internal/deptest"
)

func TestDeps(t *testing.T) {
	deptest.Ours(t, "internal/bounded", "internal/rng", "layout", "ledger")
	deptest.Pure(t)
}

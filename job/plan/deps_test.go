package plan

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Workers carry the plan: no YAML, no coordinator.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

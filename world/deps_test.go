package world

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Worlds know no model, job or file.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

package search

import (
	"testing"

	"tributary/internal/test/deptest"
)

// What to ask next follows from seed and table alone.
func TestDeps(t *testing.T) {
	deptest.Pure(t, "gonum.org/v1/gonum/mat")
}

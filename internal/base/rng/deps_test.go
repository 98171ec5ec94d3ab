package rng

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Random numbers depend on nothing.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

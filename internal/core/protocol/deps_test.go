package protocol

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Workers and servers both carry this.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

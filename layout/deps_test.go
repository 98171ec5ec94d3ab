package layout

import (
	"testing"

	"tributary/internal/test/deptest"
)

// A layout depends on nothing but random numbers.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

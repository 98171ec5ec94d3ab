package watch

import (
	"testing"

	"tributary/internal/test/deptest"
)

// What a page or a metric reads knows nothing of how it came about.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

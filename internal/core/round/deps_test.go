package round

import (
	"testing"

	"tributary/internal/test/deptest"
)

func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

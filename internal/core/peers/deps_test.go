package peers

import (
	"testing"

	"tributary/internal/test/deptest"
)

func TestDeps(t *testing.T) {
	deptest.Timeless(t, "endpoint.go", "exchange.go", "large.go", "large_fetch.go", "large_send.go", "network.go", "packing.go", "step.go", "wait.go")
}

package node

import (
	"testing"

	"tributary/internal/deptest"
)

// Who owns what knows no model and no data.
func TestDeps(t *testing.T) {
	deptest.Without(t, "github.com/prometheus/client_golang/prometheus") // cluster/prom is for servers alone
}

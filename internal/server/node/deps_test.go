package node

import (
	"testing"

	"tributary/internal/test/deptest"
)

// Who owns what knows no model and no data.
func TestDeps(t *testing.T) {
	deptest.Without(t, "github.com/prometheus/client_golang/prometheus") // internal/server/prom is for servers alone
}

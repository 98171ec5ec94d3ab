package broker

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

// A health check that ran out of time before it looked at anything is repeated. Every other result stands.
func TestHealthRepeatsEmptyCheck(t *testing.T) {
	const unchecked = "failed to be ready for connections after 1ms: "
	for _, c := range []struct {
		first, then, want string
	}{
		{unchecked, "", ""},
		{unchecked, "write error: disk full", "write error: disk full"},
		{unchecked + "route", "", unchecked + "route"},
		{unchecked, unchecked, unchecked},
	} {
		next := c.first
		got := health(func(*server.HealthzOptions) *server.HealthStatus {
			h := &server.HealthStatus{Error: next}
			next = c.then
			return h
		})
		if got.Error != c.want {
			t.Errorf("after %q and %q the result is %q, want %q", c.first, c.then, got.Error, c.want)
		}
	}
}

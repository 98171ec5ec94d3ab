package broker

import (
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// health returns the result of the NATS server's health check. That check has one millisecond to look at the listeners.
// On a busy machine the time can pass before it looks at any, and it then fails without a reason. health repeats such a
// check, at most ten times.
func health(check func(*server.HealthzOptions) *server.HealthStatus) *server.HealthStatus {
	h := check(nil)
	for range 10 {
		if !strings.HasPrefix(h.Error, "failed to be ready for connections") || !strings.HasSuffix(h.Error, ": ") {
			break
		}
		h = check(nil)
	}
	return h
}

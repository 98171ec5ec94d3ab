package client

import (
	"testing"

	"tributary/internal/test/deptest"
)

// A worker knows nothing of servers, placement, disks or built-in models.
func TestDeps(t *testing.T) {
	deptest.Without(t, "go.yaml.in/yaml/v3", "github.com/nats-io/nats-server/v2/server")
	// The session and the follower are pure state machines.
	deptest.Timeless(t, "session.go", "join.go", "recv.go", "decisions.go", "ranks.go", "push.go", "acks.go",
		"versions.go", "waiting.go", "send.go", "buffer.go", "follower.go", "core.go", "joining.go", "pulls.go", "pushes.go", "probes.go", "sharing.go")
}

package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// A server whose --leave-timeout cuts its move short says which steps are lost, and fails. With 0, that was asked for.
func TestLeaveTimeoutLosesSteps(t *testing.T) {
	t.Parallel()
	for limit, want := range map[string]int{"1ns": 1, "0": 0} {
		t.Run(limit, func(t *testing.T) {
			r := newRigAt(t, moving(t, "servers=1", "checkpoint.every=100000"), "", "--lease-ttl", "1m", "--leave-timeout", limit)
			r.workers()
			r.atStep(5)
			server := r.procs["ps-1"]
			server.signal(syscall.SIGTERM)
			status, _ := server.exits(patience)
			says := strings.Contains(server.output(), `committed steps are lost: job "moves" goes back from step`)
			if status != want || says != (want == 1) {
				t.Errorf("--leave-timeout %s: status %d: %s", limit, status, server.output())
			}
		})
	}
}

package faults

import (
	"testing"

	"tributary/internal/test/deptest"
)

// The simulation imports the cluster's real state machines, but none of its I/O.
func TestDeps(t *testing.T) {
	// A schedule is a pure function of its seed. Only Range runs several at a time.
	deptest.Timeless(t, "aggregations.go", "audit.go", "authority.go", "counts.go", "features.go", "followers.go", "golden.go", "learners.go", "lost.go", "nemesis.go", "network.go", "nodes.go", "plan.go", "privacy.go", "rules.go", "run.go",
		"server.go", "trace.go", "worker.go", "world.go")
}

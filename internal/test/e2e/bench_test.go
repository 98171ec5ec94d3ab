package e2e

import (
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// TestReleasedBenchmarks runs the benchmarks of release b13a6a2 at their smallest sizes. It checks that they
// report a result, not how fast they are.
func TestReleasedBenchmarks(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for args, want := range map[string]string{
		"kernels --params 0.25 --threads 1 --rounds 1 --rules adamw --json":  `"rule":"adamw","threads":1,"bytes_per_element":28`,
		"aggregate --parts rules --rules median --ranks 4 --rounds 1 --json": `"rule":"median","ranks":4`,
		"gossip --members 2 --kills 1":                                       "2 members, 1 kills: seen after",
	} {
		if out := start(t, "bench", "ps", strings.Fields("bench "+args)...).succeeds(); !strings.Contains(out, want) {
			t.Errorf("ps bench %s lacks %q:\n%s", args, want, out)
		}
	}
}

// TestBenchTables checks that the benchmark of tables reports its speeds at a small size.
func TestBenchTables(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	out := start(t, "bench", "ps", strings.Fields("bench tables --cases map,dense --scale 0.01 --runs 1 --seconds 0.01 --json")...).succeeds()
	if strings.Count(out, `"ratio":`) != 2 {
		t.Errorf("ps bench tables lacks a ratio:\n%s", out)
	}
}

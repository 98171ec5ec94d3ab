package admin

import (
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// A drain that fails warns of a rollback only if stopping the server would cause one.
func TestAfterLossOf(t *testing.T) {
	s := &watch.Status{Replicas: 2, Checkpoint: 40, Shards: []watch.Shard{{Node: "a", Backup: "b"}, {Node: "b"}}}
	for node, want := range map[string]string{"a": "no step is lost", "b": "goes back to its checkpoint at step 40"} {
		if got := afterLossOf(s, node); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", node, got, want)
		}
	}
}

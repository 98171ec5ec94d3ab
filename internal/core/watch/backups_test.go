package watch

import (
	"testing"
	"time"
)

// The hint promises a failover only if every shard keeps a replica.
func TestFailoverHint(t *testing.T) {
	s := Status{Replicas: 2, Timeline: 1, Shards: []Shard{{Node: "a", Backup: "b"}, {Node: "b", Backup: "c"}, {Node: "d"}}}
	for _, c := range []struct {
		silent   []string
		failover bool
	}{{[]string{"b"}, true}, {[]string{"a", "c"}, true}, {[]string{"a", "b"}, false}, {[]string{"d"}, false}} {
		if hint := s.FailoverHint(c.silent, time.Second); (hint != "") != c.failover {
			t.Errorf("%v are silent: hint %q", c.silent, hint)
		}
	}
}

package coord

import (
	"testing"

	"tributary/comm/wire"
)

// The worker of rank 0 leaves, and its successor joins in the same step or in a later one.
func TestRanksGainedInTheOpenStepMoveFirst(t *testing.T) {
	for _, c := range []struct {
		bundle int
		joinAt uint64
		want   string
	}{
		{1, 3, "c3 b2 c3 b2"},
		{1, 4, "b2 b2 c3 c3"},
		{2, 3, "c3 c3 b2 b2"},
		{2, 4, "b2 b2 c3 c3"},
	} {
		o := running(t, func(cfg *Config) { cfg.Bundle = c.bundle })
		o.report(3, 3)
		o.hear(wire.Header{Kind: wire.Leave, Worker: "a", Seq: 1}, nil)
		o.report(c.joinAt, c.joinAt)
		o.join("c", 3)
		if got := names(o.last().Ranks); got != c.want {
			t.Errorf("bundles of %d, joined at step %d: got %s, want %s", c.bundle, c.joinAt, got, c.want)
		}
	}
}

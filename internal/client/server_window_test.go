package client

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/job/plan"
)

// Three shards have four chunks each. After the first pushes, chunk 0 is applied.
func TestServerWindow(t *testing.T) {
	for name, c := range map[string]struct {
		servers     []string
		window      int
		pace        time.Duration
		first, then []uint32
	}{
		"shards share a server's window": {[]string{"a", "b", "a"}, 4, time.Second, []uint32{0, 1, 4, 5}, []uint32{2}},
		"narrow shards fill it together": {[]string{"a", "a", "a"}, 1, time.Second, []uint32{0, 4}, []uint32{1}},
		"a distant server has none":      {[]string{"a", "", "a"}, 4, time.Second, []uint32{0, 1, 4, 5, 6, 7}, []uint32{2}},
		"fast steps have none":           {[]string{"a", "a", "a"}, 4, windowTime, all(), nil},
	} {
		x := newScript(t, func(p *plan.Worker) { p.Window = c.window }).member(0)
		x.s.cfg.LANServer = func(k int) string { return c.servers[k] }
		x.here(0)
		x.give(0, all()...)
		x.take()
		x.s.pulls.pace = c.pace
		x.push(0, 0)
		for _, want := range [][]uint32{c.first, c.then} {
			var got []uint32
			for _, h := range x.said(wire.Push) {
				got = append(got, h.Chunk)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: chunks %v were sent, want %v", name, got, want)
			}
			x.ack(wire.Header{}, wire.LevelApplied)
		}
	}
}

package client

import (
	"slices"
	"testing"
	"time"

	"tributary/internal/core/protocol"
	"tributary/layout"
)

// TestDownload: what is wanted, what came, what was lost, and what is overdue.
func TestDownload(t *testing.T) {
	shards := []layout.Range{{Lo: 0, Hi: 4}, {Lo: 4, Hi: 6}}
	var d download
	var asked []int
	var probes []uint8
	want := func(what string, chunks ...int) {
		t.Helper()
		asked = nil
		if d.want(shards, 2, func(_, chunk int) { asked = append(asked, chunk) }); !slices.Equal(asked, chunks) {
			t.Errorf("%s: asked for %v, want %v", what, asked, chunks)
		}
	}
	overdue := func(now time.Duration, probe uint8, chunks ...int) {
		t.Helper()
		asked, probes = nil, nil
		late := d.overdue(shards, now, 40, func(_, chunk int, p uint8) { asked, probes = append(asked, chunk), append(probes, p) })
		slices.Sort(asked)
		if late != (len(chunks) > 0) || !slices.Equal(asked, chunks) || slices.ContainsFunc(probes, func(p uint8) bool { return p != probe }) {
			t.Errorf("at %v: asked about %v with %v, want %v with %d", now, asked, probes, chunks, probe)
		}
	}
	want("before it starts")
	d.start(6, 0, 10)
	want("a window of each shard", 0, 1, 4, 5)
	want("twice")
	d.have(1, 5, 10)
	want("the window moves", 2)
	overdue(14, 0)
	overdue(15, protocol.AskedFor, 0, 2, 4, 5)
	overdue(34, 0) // twice as long
	d.lost(1)      // it is here
	d.lost(4)
	want("what was lost", 4)
	for _, ci := range []int{0, 2, 3, 4, 5} {
		d.have(ci, 50, 10)
	}
	want("all is here")
	overdue(1000, 0)

	d.start(6, 0, 10)
	d.broadcast = true
	want("what comes by itself")
	overdue(10, protocol.Broadcast, 0, 1, 2, 3, 4, 5)
	overdue(30, protocol.Broadcast, 0, 1, 2, 3, 4, 5)
	overdue(70, protocol.AskedFor, 0, 1, 2, 3, 4, 5) // no broadcast seems to arrive
	d.lost(3)
	want("others may be lost, too", 0, 1, 4, 5)
}

package coord

import (
	"testing"
	"time"

	"tributary/comm/wire"
)

// However many shards are beyond the step that they are asked for, the next one is no
// further ahead than one shard would have it.
func TestStopLead(t *testing.T) {
	o := running(t, nil)
	o.report(12, 13)
	o.requestStop(true)
	version := uint64(20)
	for _, want := range []uint64{21, 32, 44, 58} {
		for _, h := range o.said(ToShard, wire.Hold) {
			o.fromShard(int(h.Shard), wire.Header{Kind: wire.Held, Seq: h.Seq, Step: h.Step, Free: version}, nil)
		}
		o.tick(2 * time.Millisecond)
		if at := o.c.stop.at; at != want {
			t.Errorf("both shards are at %d, and are asked to stop at %d, want %d", version, at, want)
		}
		version += 10
	}
}

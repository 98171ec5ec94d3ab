package node

import (
	"context"
	"testing"

	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/shard"
)

// The rows of embedding tables are raw sections. Unless they fill a batch, a server holds its tables twice as it loads them.
func TestRawSectionsFillABatch(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // No shard takes the batch, and add must not wait for one.
	b := &batcher{d: &shardDriver{loop: newLoop[shard.Out](1)}, ctx: ctx}
	for i, want := range []int{1, 0} {
		_ = b.add(snapshot.Section{Raw: make([]byte, protocol.BatchBytes/2)})
		if len(b.sections) != want {
			t.Errorf("after %d half batches, %d sections wait, want %d", i+1, len(b.sections), want)
		}
	}
}

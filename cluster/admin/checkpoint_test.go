package admin

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/internal/ctl"
	"tributary/internal/bubble"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
	"tributary/snapshot"
)

func TestCopyOverSlowLink(t *testing.T) {
	const pieces = 10
	for _, c := range []struct {
		name     string
		seconds  int    // that an answer takes
		rate     uint64 // at which bytes arrive meanwhile
		requests int
		fails    bool
	}{
		{"the reader's link is slow", 51, 10_000, pieces, false},
		{"the server's link is slow", 3, 0, pieces + 1, false},
		{"the server is dead", 1e6, 100, 4, true},
		{"the server is dead, and other messages arrive", 1e6, 100_000, 1, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			var received atomic.Uint64
			requests := 0
			ask := func(ctx context.Context, _, _ string, _ []byte, out any) error {
				requests++
				for range c.seconds {
					received.Add(c.rate / 2)
					if !Sleep(ctx, 990*time.Millisecond) {
						return ctx.Err()
					}
					received.Add(c.rate / 2)
				}
				*out.(*ctl.Binary) = checkpoint.Encode([]snapshot.Section{{Name: "piece", Raw: []byte{1}}})
				return nil
			}
			reader := Checkpoint{Ask: ask, Received: received.Load, Wait: 30 * time.Second, Progress: func(string) {},
				Record: &job.Record{}, Plan: &plan.Pipeline{}, State: &ledger.State{},
				Files: []CheckpointFile{{Size: pieces * checkpoint.PieceLen, servers: []string{"ps"}}}}
			if err := reader.Copy(t.Context(), 0, io.Discard); (err != nil) != c.fails || requests != c.requests {
				t.Errorf("%s: %d requests, want %d; error: %v", c.name, requests, c.requests, err)
			}
		})
	}
}

package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/ctl"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/plan"
)

func TestCopyOverSlowLink(t *testing.T) {
	const pieces = 10
	for _, c := range []struct {
		name     string
		seconds  int    // that an answer takes
		rate     uint64 // at which bytes arrive meanwhile
		requests int    // for pieces
		fails    bool
	}{
		{"the reader's link is slow", 51, 10_000, pieces, false},
		{"the server's link is slow", 3, 0, pieces, false},
		{"the server is dead", 1e6, 100, 0, true},
		{"the server is dead, and other messages arrive", 1e6, 100_000, 0, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			var received atomic.Uint64
			requests := 0
			link := make(chan struct{}, 1)
			ask := func(ctx context.Context, _, _ string, req []byte, out any) error {
				link <- struct{}{}
				defer func() { <-link }()
				if req != nil {
					requests++
				} else if !c.fails {
					return Refusal("a probe")
				}
				for range c.seconds {
					received.Add(c.rate / 2)
					if !Sleep(ctx, 990*time.Millisecond) {
						return ctx.Err()
					}
					received.Add(c.rate / 2)
				}
				*out.(*ctl.Binary) = checkpoint.Encode([]snapshot.Section{{Name: "piece", Raw: make([]byte, checkpoint.PieceLen)}})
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

func TestReadContinuesFromAnotherCopy(t *testing.T) {
	readBesideAFrozenServer(t, 3, 3*time.Second)
}

// Before its first piece, a frozen server looks like one behind a slow link.
func TestReadTriesAnotherCopyWithinItsWait(t *testing.T) {
	readBesideAFrozenServer(t, 1, time.Minute+3*time.Second)
}

func readBesideAFrozenServer(t *testing.T, roundTrips int, within time.Duration) {
	bubble.Test(t, func(t *testing.T) {
		file := make([]byte, 12*checkpoint.PieceLen)
		for i := range 12 {
			file[i*checkpoint.PieceLen] = byte(i)
		}
		began := time.Now()
		ask := func(ctx context.Context, server, _ string, req []byte, out any) error {
			takes := 100 * time.Millisecond
			if server == "frozen" && time.Since(began) >= time.Duration(roundTrips)*takes {
				takes = time.Hour
			}
			if !Sleep(ctx, takes) {
				return ctx.Err()
			}
			var q ctl.FileRequest
			if err := json.Unmarshal(req, &q); err != nil {
				return Refusal(err.Error())
			}
			*out.(*ctl.Binary) = checkpoint.Encode([]snapshot.Section{{Raw: file[q.At:][:checkpoint.PieceLen]}})
			return nil
		}
		reader := Checkpoint{Ask: ask, Wait: time.Minute, Progress: func(string) {},
			Files: []CheckpointFile{{Size: int64(len(file)), servers: []string{"frozen", "well"}}}}
		var got bytes.Buffer
		if err := reader.Copy(t.Context(), 0, &got); err != nil || !bytes.Equal(got.Bytes(), file) || time.Since(began) > within {
			t.Errorf("%d bytes arrive in %v: %v", got.Len(), time.Since(began), err)
		}
	})
}

package follow

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"tributary/internal/core/watch"
	"tributary/internal/test/bubble"
)

// The timeout counts from the last progress, not from the start.
func TestPatience(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lines []string
		p := NewPatience(t.Context(), 30*time.Second, func(line string) { lines = append(lines, line) })
		defer p.End()
		for _, done := range []string{"100", "200", "200"} {
			if time.Sleep(20 * time.Second); p.Err() != nil { // in virtual time
				t.Fatalf("ended before %s MB: %v", done, p.Err())
			}
			p.Status(&watch.Status{WaitingFor: &watch.Wait{Kind: watch.ForCheckpoint, Text: "the disk (" + done + " of 500 MB)"}})
		}
		if time.Sleep(11 * time.Second); !errors.Is(p.Err(), context.DeadlineExceeded) {
			t.Errorf("31 s after the last progress: %v", p.Err())
		}
		if want := []string{"waiting for the disk (100 of 500 MB)", "waiting for the disk (200 of 500 MB)"}; !slices.Equal(lines, want) {
			t.Errorf("printed %q, want %q", lines, want)
		}
	})
}

package direct

import (
	"errors"
	"io"
	"sync"
	"testing"

	"tributary/internal/test/bubble"
)

func TestFailedTransferEndsTheOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		closed := make(chan struct{})
		c := newCrew(closed, sync.OnceValue(func() error { close(closed); return nil }))
		stalls := func() error { <-closed; return nil }
		if err := c.run([]func() error{stalls, stalls, func() error { return io.EOF }}); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want the error of the failed transfer", err)
		}
	})
}

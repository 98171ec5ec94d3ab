package client

import (
	"bytes"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/test/bubble"
)

// A chunk that is lost holds the others back: the model is written in order, and no more than a window waits in memory.
func TestExport(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newArchive(t, false).finish()
		want, err := Fetch(t.Context(), a, a, a.pipe)
		if err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		var last Progress
		losses := 3
		a.lose = func(h *wire.Header) bool {
			if h.Kind == wire.Pull && int(h.Chunk) >= got.Len()/16+readWindow {
				t.Errorf("chunk %d is requested when %d are written", h.Chunk, got.Len()/16)
			}
			lost := h.Kind == wire.Params && h.Chunk == 2 && losses > 0
			if lost {
				losses--
			}
			return lost
		}
		snap, err := Reader{Data: a, Control: a}.Export(t.Context(), a.pipe, &got, func(p Progress) { last = p })
		if err != nil || snap.Params != nil || snap.Step != want.Step || !bytes.Equal(got.Bytes(), wire.Bytes32(want.Params)) {
			t.Errorf("wrote %d bytes, and returned %+v, %v", got.Len(), snap, err)
		}
		if last != (Progress{Done: 640, Total: 640}) {
			t.Errorf("the last progress is %+v", last)
		}
	})
}

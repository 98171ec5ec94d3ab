package board

import (
	"slices"
	"time"
)

const (
	// A board waits for at most window pieces at a time. That bounds what other messages can queue behind, in a broker and
	// on the routes between brokers.
	window     = 4
	pieceBytes = 256 << 10

	// After pieceTimeout, a request no longer counts towards the window. It is repeated after that time, and then after twice
	// as long each time, until the holder has missed maxAttempts requests in a row.
	pieceTimeout = time.Second
	maxAttempts  = 6
)

// holder is a board with results that the script wants. It is asked for one piece at a time.
type holder struct {
	board    string
	wanted   []Key
	begun    []byte // the start of the first wanted result
	attempts int    // the requests for the next piece
	asked    time.Time
}

// fetches requests results from the boards that hold them.
type fetches struct{ holders []*holder }

func (f *fetches) find(board string) int {
	return slices.IndexFunc(f.holders, func(h *holder) bool { return h.board == board })
}

func (f *fetches) add(board string, k Key) {
	if f.find(board) < 0 {
		f.holders = append(f.holders, &holder{board: board})
	}
	h := f.holders[f.find(board)]
	h.wanted = append(h.wanted, k)
}

func (h *holder) isDue(now time.Time) bool {
	return h.attempts == 0 || now.Sub(h.asked) >= pieceTimeout<<(h.attempts-1)
}

// due returns the requests to send now.
func (f *fetches) due(now time.Time) (requests []message) {
	f.holders = slices.DeleteFunc(f.holders, func(h *holder) bool { return h.attempts == maxAttempts && h.isDue(now) })
	room := window
	for _, h := range f.holders {
		if h.attempts > 0 && now.Sub(h.asked) < pieceTimeout {
			room--
		}
	}
	for _, h := range f.holders {
		if len(requests) < room && h.isDue(now) {
			h.attempts++
			h.asked = now
			requests = append(requests, message{Kind: kindAsk, Key: h.wanted[0], At: len(h.begun), to: h.board})
		}
	}
	return requests
}

// receive takes a piece, and returns the result that it completes, or nil. Its holder goes to the end of the line.
func (f *fetches) receive(m message) (whole []byte) {
	i := f.find(m.From)
	if i < 0 {
		return nil
	}
	h := f.holders[i]
	if m.Key != h.wanted[0] || m.At != len(h.begun) {
		return nil
	}
	h.attempts = 0
	h.begun = append(h.begun, m.data...)
	if m.Last {
		whole = h.begun
		h.begun = nil
		h.wanted = h.wanted[1:]
	}
	f.holders = slices.Delete(f.holders, i, i+1)
	if len(h.wanted) > 0 {
		f.holders = append(f.holders, h)
	}
	return whole
}

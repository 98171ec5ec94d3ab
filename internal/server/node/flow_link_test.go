package node

import (
	"context"
	"sync"
	"time"

	"tributary/checkpoint"
)

// virtualLink carries requests and their answers one after the other, in virtual time.
type virtualLink struct {
	megabits  float64
	roundTrip time.Duration
	loses     func(piece int) bool // may be nil
	diesAt    int                  // the number of the piece from which nothing arrives; 0 means never

	mu      sync.Mutex // guards the fields below
	free    time.Time  // when the link has carried all that it was given
	pieces  int        // that were sent, counting only full ones
	flying  int
	most    int           // the highest value of flying
	longest time.Duration // the longest time that a heartbeat would have waited in the queue
}

// needs returns the time for which the given bytes occupy the link.
func (l *virtualLink) needs(bytes int) time.Duration {
	return time.Duration(8 * float64(bytes) / l.megabits * float64(time.Microsecond))
}

// carry calls answer when a message with the given payload has been answered, unless the link loses it.
func (l *virtualLink) carry(bytes int, answer func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := max(0, time.Until(l.free)) + l.needs(bytes+100)
	l.free = time.Now().Add(queue)
	l.longest = max(l.longest, queue)
	if bytes >= checkpoint.PieceLen {
		l.pieces++
		if l.loses != nil && l.loses(l.pieces) {
			return
		}
	}
	if l.diesAt > 0 && l.pieces >= l.diesAt {
		return
	}
	l.flying += bytes
	l.most = max(l.most, l.flying)
	time.AfterFunc(queue+l.roundTrip, func() {
		l.mu.Lock()
		l.flying -= bytes
		l.mu.Unlock()
		answer()
	})
}

// await is like carry, but waits for the answer.
func (l *virtualLink) await(ctx context.Context, bytes int) error {
	answered := make(chan struct{})
	l.carry(bytes, func() { close(answered) })
	select {
	case <-answered:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

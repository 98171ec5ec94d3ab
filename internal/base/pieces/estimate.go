package pieces

import (
	"cmp"
	"time"
)

const (
	// MaxInFlight is the highest limit of an [AdaptiveWindow], in bytes. It fills 1 Gbit/s at a round trip of 250 ms, and
	// is half of what a stock NATS server queues for a client.
	MaxInFlight = 32 << 20

	// Heartbeats and gradients may wait behind the pieces in a link's queue. The pieces may queue for minQueueing on
	// every link, and for longer than maxQueueing only on a distant one.
	minQueueing = 10 * time.Millisecond
	maxQueueing = 250 * time.Millisecond
)

// linkEstimate derives from the times of answers how many bytes keep a link busy and its queue short: the measured rate,
// multiplied by the time that a piece should take.
type linkEstimate struct {
	limit     int
	delivered int64         // the bytes of all answered calls
	roundTrip time.Duration // of the quickest call of any length

	// A short piece crosses any link quickly, so these times are those of pieces with about the usual length.
	usual    int
	unqueued time.Duration // of a piece that waits behind no other
	latest   time.Duration
}

// departure is the state of a link when a call was sent.
type departure struct {
	at        time.Duration
	delivered int64
	alone     bool // No other piece was in flight.
}

func (l *linkEstimate) depart(alone bool, now time.Duration) departure {
	return departure{now, l.delivered, alone}
}

// hasCarried reports whether the link's times apply to a piece of the given length.
func (l *linkEstimate) hasCarried(bytes int) bool { return bytes <= 2*l.usual }

// arrive adapts the limit to the answer of a call. The limit at most triples in a round trip, and falls at once.
func (l *linkEstimate) arrive(sent departure, bytes int, now time.Duration) {
	took := max(now-sent.at, time.Microsecond)
	l.roundTrip = min(cmp.Or(l.roundTrip, took), took)
	if bytes == 0 {
		return
	}
	l.delivered += int64(bytes)
	l.notePiece(bytes, took, sent.alone)
	target := l.unqueued + min(minQueueing+3*l.unqueued/2, max(maxQueueing, 3*l.roundTrip))
	rate := float64(l.delivered-sent.delivered) / took.Seconds()
	fitting := int(min(rate*target.Seconds(), MaxInFlight))
	if took > target || fitting > l.limit { // Otherwise the rate is low because the caller had little to send.
		l.limit = min(fitting, l.limit+2*bytes)
	}
}

func (l *linkEstimate) notePiece(bytes int, took time.Duration, alone bool) {
	if 2*bytes < l.usual {
		return
	}
	if !l.hasCarried(bytes) {
		l.usual = bytes
		l.unqueued = took
	}
	if alone || took < l.unqueued { // A piece that was alone also shows that the route has become longer.
		l.unqueued = took
	}
	l.latest = took
}

// shrink halves the limit after a loss, whose cause may be a queue that has overflowed.
func (l *linkEstimate) shrink() { l.limit /= 2 }

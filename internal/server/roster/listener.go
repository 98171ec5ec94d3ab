package roster

import "time"

const (
	// LongestGap is the longest time between two calls of a state machine whose process is running: it ticks every 50 ms.
	LongestGap = 250 * time.Millisecond
	// echoWithin is the longest time between two messages on a working connection, over which a server receives at least
	// its own heartbeats.
	echoWithin = 2*BeatEvery + 100*time.Millisecond
)

// Listener measures the time during which this process could not receive from its peers, because it was paused, had no
// connection, or had a connection that delivered nothing. That time must not count toward the peers' timeouts.
type Listener struct {
	// Echo is true if the process receives its own server's heartbeats, so that receiving nothing means a broken
	// connection.
	Echo bool

	now      time.Duration
	received time.Duration // when the last message arrived
	counted  time.Duration // time since then that has counted as silence
}

// NewListener returns a listener that starts now.
func NewListener(echo bool, now time.Duration) Listener {
	return Listener{Echo: echo, now: now, received: now}
}

// Advance moves the clock to now and returns the time during which this process could not receive heartbeats, which the
// caller subtracts from every peer's silence. Without a connection that is all time since the last call, and otherwise
// the part of it beyond [LongestGap]. If Echo is set and no message has arrived for echoWithin, it is all time since
// the last message.
func (l *Listener) Advance(connected bool, now time.Duration) (excused time.Duration) {
	gap := max(0, now-l.now)
	l.now = now
	if l.Echo && now-l.received > echoWithin {
		excused, l.counted = gap+l.counted, 0
		return excused
	}
	if !connected {
		return gap
	}
	l.counted += min(gap, LongestGap)
	return max(0, gap-LongestGap)
}

// Received notes that a message has arrived at the time of the last Advance, which proves that the connection works.
func (l *Listener) Received() { l.received, l.counted = l.now, 0 }

// WorkedAfter reports whether a message arrived after t, which proves that the connection worked. Without Echo it
// always returns true.
func (l *Listener) WorkedAfter(t time.Duration) bool { return !l.Echo || l.received > t }

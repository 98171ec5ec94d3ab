package direct

import "time"

// A connection with at most fewSockets sockets shares its link with those of several other machines. Unless the link is
// fast, they fill it, and further sockets only make it lose packets.
const fewSockets = 3

// A stream is fast once it has reached 2 Gbit/s. That is well below what one core encrypts, and what clouds allow.
const (
	fastBytes  = 25_000_000
	fastWindow = 100 * time.Millisecond
)

// paceMeter finds out whether a stream is fast enough to need more than one socket.
type paceMeter struct {
	fast  bool
	since time.Time // the start of the current window
	bytes int       // that were written in the window
}

// count records that a write of n bytes has ended. A long write prolongs its window.
func (m *paceMeter) count(n int, began time.Time) {
	if m.fast {
		return
	}
	if began.Sub(m.since) > fastWindow {
		*m = paceMeter{since: began}
	}
	m.bytes += n
	windows := max(1, time.Since(m.since).Seconds()/fastWindow.Seconds())
	m.fast = float64(m.bytes) >= fastBytes*windows
}

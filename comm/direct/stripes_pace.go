package direct

import (
	"sync/atomic"
	"time"
)

// A stream uses its further sockets once it has reached 100 Mbit/s, which is far below what one core encrypts and what
// clouds allow. One socket fills a slower link, and each chunk would only wait for the slowest of several.
const (
	fastBytes  = 25_000_000
	fastWindow = 2 * time.Second
)

// paceMeter finds out whether a stream is fast enough to need more than one socket.
type paceMeter struct {
	fast  atomic.Bool
	since time.Time // the start of the current window
	bytes int       // that were written in the window
}

// count records that a write of n bytes has ended. A long write prolongs its window.
func (m *paceMeter) count(n int, began time.Time) {
	if m.fast.Load() {
		return
	}
	if began.Sub(m.since) > fastWindow {
		m.since, m.bytes = began, 0
	}
	m.bytes += n
	windows := max(1, time.Since(m.since).Seconds()/fastWindow.Seconds())
	if float64(m.bytes) >= fastBytes*windows {
		m.fast.Store(true)
	}
}

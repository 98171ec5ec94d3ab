package direct

import (
	"net"
	"sync"
	"time"

	"tributary/internal/core/coding"
)

// A write returns as soon as its bytes are in the system's buffer, and TCP's own estimates of the rate are fooled by
// bursts and by delayed acknowledgements. So a wait is measured directly: the socket has unsent bytes at two times,
// although the peer has room for them, and only a part of those that it held at first has arrived meanwhile.
const (
	firstLook, rarestLook = time.Millisecond, 64 * time.Millisecond
	// leastWatched is the length from which a write can leave a backlog that matters.
	leastWatched = 16 << 10
	// limitedBytes is for how many bytes after a wait a link counts as the limit. Its codes may be too short to wait.
	limitedBytes = 256 << 20
	// slowWrite is how long a write must block to count as a wait on systems that do not show a backlog.
	slowWrite = 20 * time.Millisecond
)

// backlog is the state of the outgoing bytes of a connection.
type backlog struct {
	unsent    int64 // bytes that wait for the network, and not for the peer
	inFlight  int64 // bytes that were sent and are not acknowledged; most of a slow link's backlog is in its queues
	delivered int64 // in all
}

// waitMeter measures how long the network holds a connection's bytes back, and credits that to a budget. Its methods
// accept nil, which never waits.
type waitMeter struct {
	look   func() backlog // nil if the system does not tell
	budget *coding.Budget

	mu       sync.Mutex // guards the fields below
	left     int64      // the bytes for which the link still counts as the limit
	watching bool       // a timer will look again
	seen     backlog
	since    time.Time // when seen was taken
}

func newWaitMeter(nc net.Conn, budget *coding.Budget) *waitMeter {
	m := &waitMeter{budget: budget}
	if sockets := tcpSockets(nc); seesBacklog {
		m.look = func() (sum backlog) {
			for _, s := range sockets {
				b := backlogOf(s)
				sum = backlog{sum.unsent + b.unsent, sum.inFlight + b.inFlight, sum.delivered + b.delivered}
			}
			return sum
		}
	}
	return m
}

// tcpSockets returns the sockets of nc, below TLS.
func tcpSockets(nc net.Conn) (sockets []net.Conn) {
	if striped, ok := nc.(*stripedConn); ok {
		for _, s := range striped.sockets {
			sockets = append(sockets, tcpSockets(s.Conn)...)
		}
	} else if c, ok := belowTLS(nc).(*progressConn); ok {
		sockets = append(sockets, c.Conn)
	}
	return sockets
}

// isLimit reports whether the link has lately been the limit, and the budget allows coding.
func (m *waitMeter) isLimit() bool {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.left > 0 && m.budget.Allows()
}

func (m *waitMeter) spend(d time.Duration) {
	if m != nil {
		m.budget.Spend(d)
	}
}

// wrote records a write of n bytes that began at the given time.
func (m *waitMeter) wrote(n int, began time.Time) {
	if m == nil || n < leastWatched {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left -= int64(n)
	switch now := time.Now(); {
	case m.look == nil:
		if now.Sub(began) >= slowWrite {
			m.waitedLocked(began, now, int64(n))
		}
	case !m.watching:
		m.seen, m.since = m.look(), now
		m.watchLocked(firstLook)
	}
}

// watchLocked looks again after the given time if there is a backlog. A closed socket has none.
func (m *waitMeter) watchLocked(after time.Duration) {
	if m.watching = m.seen.unsent > 0; m.watching {
		time.AfterFunc(after, func() { m.lookAgain(after) })
	}
}

func (m *waitMeter) lookAgain(after time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, now := m.look(), time.Now()
	delivered := b.delivered - m.seen.delivered
	waits := b.unsent > 0 && delivered < m.seen.unsent+m.seen.inFlight
	if waits && delivered > 0 {
		m.waitedLocked(m.since, now, delivered)
	}
	if !waits || delivered > 0 {
		m.seen, m.since = b, now
	}
	if waits {
		m.watchLocked(min(2*after, rarestLook))
	} else {
		m.watchLocked(max(after/2, firstLook))
	}
}

func (m *waitMeter) waitedLocked(from, to time.Time, delivered int64) {
	if m.budget.Waited(from, to, delivered) {
		m.left = limitedBytes
	}
}

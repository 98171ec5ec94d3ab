package direct

import (
	"cmp"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"tributary/comm"
	"tributary/internal/wake"
)

// progressConn is a socket, below TLS, whose deadlines are postponed while bytes move. A transfer can therefore take any
// time on a slow link, and a dead peer is still noticed one timeout after its last byte.
type progressConn struct {
	net.Conn
	from             io.Reader // see [readerOf] for the lengths that a read may have
	reading, writing deadline
}

// withProgress wraps nc in a progressConn, unless it is a Unix socket, whose speed does not depend on a network. The
// deadlines are fixed until [renewOnProgress] is called.
func withProgress(nc net.Conn) net.Conn {
	if _, local := nc.(*net.UnixConn); local {
		return nc
	}
	c := &progressConn{Conn: nc, from: readerOf(nc)}
	c.reading = deadline{nc.SetReadDeadline, new(allowance)}
	c.writing = deadline{nc.SetWriteDeadline, new(allowance)}
	return c
}

// shareDeadlines gives the sockets of one connection a common deadline in each direction, which the bytes of all renew.
func shareDeadlines(sockets []*progressConn) {
	total := func(count func(net.Conn) int64) func() int64 {
		return func() (n int64) {
			for _, c := range sockets {
				n += count(c.Conn)
			}
			return n
		}
	}
	reading, writing := &allowance{count: total(bytesReceived)}, &allowance{count: total(bytesDelivered)}
	for _, c := range sockets {
		c.reading.allowance = reading
		c.writing.allowance = writing
	}
}

// renewOnProgress lets progress postpone the deadlines of nc, whose peer has been admitted.
func renewOnProgress(nc net.Conn) {
	if c, ok := belowTLS(firstSocket(nc)).(*progressConn); ok {
		c.reading.allowRenewal()
		c.writing.allowRenewal()
	}
}

func (c *progressConn) SetDeadline(t time.Time) error {
	return cmp.Or(c.reading.set(t), c.writing.set(t))
}

func (c *progressConn) SetReadDeadline(t time.Time) error  { return c.reading.set(t) }
func (c *progressConn) SetWriteDeadline(t time.Time) error { return c.writing.set(t) }

func (c *progressConn) Read(b []byte) (int, error) {
	for {
		n, err := c.from.Read(b)
		if !c.reading.resumes(int64(n), err) {
			return n, err
		}
	}
}

func (c *progressConn) Write(b []byte) (written int, err error) {
	for {
		n, err := c.Conn.Write(b[written:])
		written += n
		if !c.writing.resumes(int64(n), err) {
			return written, err
		}
	}
}

// writeBuffers is like Write for several buffers. Large ones in shared memory leave without a copy.
func (c *progressConn) writeBuffers(bufs net.Buffers) error {
	for {
		i := slices.IndexFunc(bufs, c.sendsFile)
		if i < 0 {
			return c.copyBuffers(bufs)
		}
		if err := c.copyBuffers(bufs[:i]); err != nil {
			return err
		}
		if err := c.sendFile(bufs[i]); err != nil {
			return err
		}
		bufs = bufs[i+1:]
	}
}

// copyBuffers passes several buffers to one system call.
func (c *progressConn) copyBuffers(bufs net.Buffers) error {
	for {
		n, err := bufs.WriteTo(c.Conn)
		if !c.writing.resumes(n, err) {
			return err
		}
	}
}

// checksPerTimeout is how often a waiting read or write is interrupted and tried again within its timeout. The system
// wakes it only after hundreds of kilobytes, so slow progress would otherwise remain unseen.
const checksPerTimeout = 12

// deadline is the deadline of one direction of a progressConn.
type deadline struct {
	apply func(time.Time) error // sets the socket's deadline
	*allowance
}

// allowance is the time that one direction of a connection has left.
type allowance struct {
	// count, if set, returns the bytes that the system has moved on all sockets. The stream may wait for one socket while
	// the others fill a slow link, and no read or write sees their bytes.
	count func() int64

	mu        sync.Mutex    // guards the fields below
	at        time.Time     // zero if there is no deadline
	timeout   time.Duration // how far ahead the deadline was when it was set
	renewable bool
	counted   int64 // the last result of count
}

func (d *deadline) allowRenewal() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.renewable = true
}

func (d *deadline) set(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at = t
	if t.IsZero() {
		return d.apply(t)
	}
	now := time.Now()
	d.timeout = t.Sub(now)
	return d.apply(now.Add(wake.Align(d.timeout / checksPerTimeout)))
}

// resumes records that a read or write has moved n bytes and returned err. It reports whether the call was only
// interrupted for a check, and must continue. The bytes earn the time that they take at [comm.MinRate], so a slower peer
// runs out of time.
func (d *deadline) resumes(n int64, err error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.at.IsZero() {
		return false
	}
	interrupted := errors.Is(err, os.ErrDeadlineExceeded)
	if interrupted && d.count != nil {
		total := d.count()
		n = max(n, total-d.counted)
		d.counted = total
	}
	now := time.Now()
	left := d.at.Sub(now)
	if d.renewable {
		left = min(left+time.Duration(min(n, math.MaxInt32))*(time.Second/comm.MinRate), d.timeout)
		d.at = now.Add(left)
	}
	if left <= 0 || !interrupted {
		return false
	}
	return d.apply(now.Add(min(left, wake.Align(d.timeout/checksPerTimeout)))) == nil
}

package direct

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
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
	c.reading.apply = nc.SetReadDeadline
	c.writing.apply = nc.SetWriteDeadline
	return c
}

// renewOnProgress lets progress postpone the deadlines of nc, whose peer has been admitted.
func renewOnProgress(nc net.Conn) {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn().(*recordConn).Conn
	}
	if c, ok := nc.(*progressConn); ok {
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

// writeBuffers is like Write, but passes several buffers to one system call.
func (c *progressConn) writeBuffers(bufs net.Buffers) error {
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

	mu        sync.Mutex    // guards the fields below
	at        time.Time     // zero if there is no deadline
	timeout   time.Duration // how far ahead the deadline was when it was set
	renewable bool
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
	now := time.Now()
	left := d.at.Sub(now)
	if d.renewable {
		left = min(left+time.Duration(n)*(time.Second/comm.MinRate), d.timeout)
		d.at = now.Add(left)
	}
	if left <= 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	return d.apply(now.Add(min(left, wake.Align(d.timeout/checksPerTimeout)))) == nil
}

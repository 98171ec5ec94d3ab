package direct

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
)

const (
	// recordText is the most bytes that a TLS record holds.
	recordText = 16 << 10
	// recordBytes bounds the size of a TLS record on the wire.
	recordBytes = recordText + 2<<10
	// recordBatch is the number of bytes of TLS records in one system call. It fits into the CPU's second-level cache.
	recordBatch = 256 << 10
	// recordSlack lets one read also take the overhead of its records, and the line that follows a payload.
	recordSlack = 1 << 10
)

// recordBuffers holds the buffers of batches. An idle connection has none, because a server may have thousands.
var recordBuffers = sync.Pool{New: func() any { return new([recordBatch]byte) }}

// recordConn is the socket below a TLS connection. crypto/tls reads and writes one record of 16 KiB at a time, and
// recordConn combines the records of a tensor into few system calls. It handles only encrypted bytes.
type recordConn struct {
	net.Conn
	announced int                // bytes of the payload that the link's reader is waiting for
	in        *[recordBatch]byte // holds unread, or is nil
	unread    []byte

	mu   sync.Mutex // crypto/tls also writes when it reads or closes
	out  []byte     // the records of a batch; nil outside of writeAll; guarded by mu
	more bool       // further records of the batch follow; guarded by mu
}

func newRecordConn(nc net.Conn) *recordConn { return &recordConn{Conn: nc} }

func (c *recordConn) Read(p []byte) (int, error) {
	if c.in == nil {
		socket, ok := c.Conn.(*progressConn)
		if !ok || c.announced <= maxLine {
			return c.Conn.Read(p[:min(len(p), maxLine)])
		}
		in := recordBuffers.Get().(*[recordBatch]byte)
		// crypto/tls may already hold a part of one record. All other announced bytes are sure to come.
		room := in[:min(c.announced+recordSlack, recordBatch)]
		n, err := socket.readSome(room, min(c.announced-recordBytes, len(room)))
		if n == 0 {
			return 0, err
		}
		c.in, c.unread = in, in[:n]
	}
	n := copy(p, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		recordBuffers.Put(c.in)
		c.in = nil
	}
	return n, nil
}

func (c *recordConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.more && len(c.out) == 0 {
		return c.Conn.Write(p)
	}
	if c.out = append(c.out, p...); c.more && len(c.out) <= recordBatch-recordBytes {
		return len(p), nil
	}
	_, err := c.Conn.Write(c.out)
	c.out = c.out[:0]
	return len(p), err
}

func (c *recordConn) update(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// belowTLS returns the connection that carries the TLS records of nc, or nc if that is no TLS connection.
func belowTLS(nc net.Conn) net.Conn {
	if secure, ok := nc.(*tls.Conn); ok {
		return secure.NetConn().(*recordConn).Conn
	}
	return nc
}

// isEncrypted reports whether nc uses TLS.
func isEncrypted(nc net.Conn) bool {
	_, secure := firstSocket(nc).(*tls.Conn)
	return secure
}

// writeAll writes bufs, whose last element is not empty, to nc in few system calls.
func writeAll(nc net.Conn, bufs net.Buffers) error {
	switch c := nc.(type) {
	case *stripedConn:
		return c.writeBuffers(bufs)
	case *progressConn:
		return c.writeBuffers(bufs)
	case *tls.Conn:
		return writeRecords(c, bufs)
	}
	_, err := bufs.WriteTo(nc)
	return err
}

// writeRecords implements [writeAll] for TLS. All system calls happen inside nc.Write, so that closing nc interrupts
// them at once.
func writeRecords(nc *tls.Conn, bufs net.Buffers) error {
	last := bufs[len(bufs)-1]
	lastRecord := (len(last) - 1) / recordText * recordText
	if len(bufs) > 1 || lastRecord > 0 {
		c, out := nc.NetConn().(*recordConn), recordBuffers.Get().(*[recordBatch]byte)
		defer recordBuffers.Put(out)
		defer c.update(func() { c.out, c.more = nil, false })
		c.update(func() { c.out, c.more = out[:0], true })
		bufs[len(bufs)-1] = last[:lastRecord]
		if _, err := bufs.WriteTo(nc); err != nil {
			return err
		}
		c.update(func() { c.more = false })
	}
	_, err := nc.Write(last[lastRecord:])
	return err
}

// announcing returns the reader of nc, which is an [announcer] if nc is a TLS connection.
func announcing(nc net.Conn) io.Reader {
	if secure, ok := nc.(*tls.Conn); ok {
		return announcer{secure}
	}
	return nc
}

// announcer reads from a TLS connection, and tells the socket below how much the caller is waiting for. See [readerOf]
// for the lengths that a read may have.
type announcer struct{ *tls.Conn }

func (a announcer) Read(b []byte) (int, error) {
	a.NetConn().(*recordConn).announced = len(b)
	return a.Conn.Read(b)
}

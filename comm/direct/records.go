package direct

import (
	"crypto/tls"
	"net"
	"sync"
)

const (
	// recordBytes bounds the size of a TLS record on the wire.
	recordBytes = 16<<10 + 2<<10
	// recordBatch is the number of bytes of TLS records in one system call. It fits into the CPU's second-level cache.
	recordBatch = 256 << 10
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
		// crypto/tls may already hold a part of one record. All other announced bytes are sure to come.
		sure := min(c.announced-recordBytes, recordBatch)
		if sure <= maxLine {
			return c.Conn.Read(p[:min(len(p), maxLine)])
		}
		in := recordBuffers.Get().(*[recordBatch]byte)
		n, err := c.Conn.Read(in[:sure])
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

// writeAll writes bufs, whose last element is not empty, to nc in few system calls. All of them happen inside nc.Write,
// so that closing a TLS connection interrupts them at once.
func writeAll(nc net.Conn, bufs net.Buffers) error {
	if plain, ok := nc.(*progressConn); ok {
		return plain.writeBuffers(bufs)
	}
	if secure, ok := nc.(*tls.Conn); ok && len(bufs) > 1 {
		c, out := secure.NetConn().(*recordConn), recordBuffers.Get().(*[recordBatch]byte)
		defer recordBuffers.Put(out)
		defer c.update(func() { c.out, c.more = nil, false })
		c.update(func() { c.out, c.more = out[:0], true })
		first := bufs[:len(bufs)-1]
		if _, err := first.WriteTo(nc); err != nil {
			return err
		}
		c.update(func() { c.more = false })
		bufs = bufs[len(bufs)-1:]
	}
	_, err := bufs.WriteTo(nc)
	return err
}

// announcer reads from a TLS connection, and tells the socket below how much the caller is waiting for. See [readerOf]
// for the lengths that a read may have.
type announcer struct{ *tls.Conn }

func (a announcer) Read(b []byte) (int, error) {
	a.NetConn().(*recordConn).announced = len(b)
	return a.Conn.Read(b)
}

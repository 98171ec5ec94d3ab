package comm

import (
	"net"
	"slices"
	"sync/atomic"
)

// socket is a connection to a broker that counts the bytes that move in each direction.
type socket struct {
	net.Conn
	address  string // as it was dialled
	proxied  bool   // it is a tunnel through an HTTP proxy
	token    string // of this user's own broker at the other end, if the client needs it
	received atomic.Uint64
	written  atomic.Uint64
	writing  atomic.Bool // a call of Write has not returned
	// hasQueueInfo is true if the system reports the state of the socket's send queue.
	hasQueueInfo bool
	// silentAt is the value of received at which the broker was found to be silent. The next byte ends that state.
	silentAt  atomic.Uint64
	hasOthers atomic.Bool // the last probe found another address of a broker
}

func newSocket(conn net.Conn, address string) *socket {
	_, ok := systemSendQueue(conn)
	return &socket{Conn: conn, address: address, hasQueueInfo: ok}
}

func (s *socket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	s.received.Add(uint64(n))
	return n, err
}

// writeStep is the size of the writes that show progress where the system does not report it.
const writeStep = 32 << 10

func (s *socket) Write(b []byte) (written int, err error) {
	s.writing.Store(true)
	defer s.writing.Store(false)
	if s.hasQueueInfo {
		return s.Conn.Write(b)
	}
	for part := range slices.Chunk(b, writeStep) {
		n, err := s.Conn.Write(part)
		written += n
		s.written.Add(uint64(n))
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// sendQueue is the state of a socket's outgoing bytes.
type sendQueue struct {
	delivered uint64 // the total that the other side has taken
	waiting   bool   // some bytes have not been taken yet
	backlog   bool   // some bytes have not even been sent, because the link or the broker is too slow
}

// sendQueue prefers the system's figures, because a write returns as soon as its bytes are in a buffer of megabytes.
func (s *socket) sendQueue() sendQueue {
	if q, ok := systemSendQueue(s.Conn); ok {
		return q
	}
	writing := s.writing.Load()
	return sendQueue{delivered: s.written.Load(), waiting: writing, backlog: writing}
}

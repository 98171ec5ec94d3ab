package comm

import (
	"bufio"
	"io"
	"slices"

	"tributary/comm/wire"
)

// Destination says where the tail of a message, n bytes, is to be received, so that nobody has
// to copy it there; nil means anywhere. done is called once, when the message has been released
// or what came of it is given up. Connections call it at any time, from goroutines of their own.
type Destination func(h *wire.Header, n int) (dst []byte, done func())

// Receiver is a [Conn] that can receive tails where they belong.
type Receiver interface {
	// SubscribeInto is Subscribe with a destination, which may be nil, for what matches. If it is
	// not, f must not wait for the connection, whose goroutine it may run on.
	SubscribeInto(subject string, into Destination, f func(string, *wire.Message)) (Subscription, error)
}

// SubscribeInto subscribes on c with a destination, if c can receive there.
func SubscribeInto(c Conn, subject string, into Destination, f func(string, *wire.Message)) (Subscription, error) {
	if r, ok := c.(Receiver); ok {
		return r.SubscribeInto(subject, into, f)
	}
	return c.Subscribe(subject, f)
}

// ReadInto begins to read a frame of n bytes: what comes before its tail, and the tail if into
// has a place for it. Of anything else it leaves the rest to be read.
func (f *Frame) ReadInto(from *bufio.Reader, n int, into Destination) error {
	prefix, err := from.Peek(8)
	if err != nil {
		return err
	}
	head := wire.HeadLen(prefix)
	if head < 0 || head >= n {
		return nil
	}
	f.Bytes = slices.Grow(f.Bytes, head)[:head]
	if _, err := io.ReadFull(from, f.Bytes); err != nil {
		return err
	}
	m, err := wire.Decode(f.Bytes, nil)
	if err != nil {
		return nil // the frame's handler finds out
	}
	dst, done := into(&m.Header, n-head)
	if dst == nil {
		return nil
	}
	f.Lent, f.done = dst, done
	_, err = io.ReadFull(from, dst)
	return err
}

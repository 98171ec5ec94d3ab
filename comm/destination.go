package comm

import (
	"bufio"
	"io"
	"slices"

	"tributary/comm/wire"
)

// Destination returns the memory into which a connection should receive a message's n-byte payload, which saves a copy,
// or nil for no preference. The connection calls done once, when the message is released or the receive is abandoned.
// Connections may call a Destination at any time, from their own goroutines.
type Destination func(h *wire.Header, n int) (dst []byte, done func())

// Receiver is a [Conn] that can receive payloads directly into memory that the subscriber chooses.
type Receiver interface {
	// SubscribeInto is like Subscribe, but receives payloads into the memory that into returns. into may be nil. If it
	// is not, f may run on the connection's goroutine and must not wait for the connection.
	SubscribeInto(subject string, into Destination, f func(string, *wire.Message)) (Subscription, error)
}

// SubscribeInto subscribes f to subject on c. If c is a [Receiver], payloads are received into the memory that into
// returns.
func SubscribeInto(c Conn, subject string, into Destination, f func(string, *wire.Message)) (Subscription, error) {
	if r, ok := c.(Receiver); ok {
		return r.SubscribeInto(subject, into, f)
	}
	return c.Subscribe(subject, f)
}

// ReadInto reads the header of an n-byte frame into f. If into returns memory for the payload, it also reads the
// payload there. Otherwise the caller must read the rest of the frame.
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
		return nil // the error is reported when the frame is delivered
	}
	dst, done := into(&m.Header, n-head)
	if dst == nil {
		return nil
	}
	f.Lent, f.done = dst, done
	_, err = io.ReadFull(from, dst)
	return err
}

// Room gives the empty frame f a copy of head, which encodes h, and returns the memory for its payload of n bytes. That
// comes from into, if into is not nil and returns any.
func (f *Frame) Room(head []byte, h *wire.Header, n int, into Destination) []byte {
	f.Bytes = append(f.Bytes, head...)
	if into != nil {
		if dst, done := into(h, n); dst != nil {
			f.Lent, f.done = dst, done
			return dst
		}
	}
	f.Bytes = slices.Grow(f.Bytes, n)[:len(head)+n]
	return f.Bytes[len(head):]
}

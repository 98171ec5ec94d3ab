// Package comm carries messages between processes over NATS ([DialNATS]), or inside one process ([Memory]). A message
// is a header and a binary payload. Delivery is at most once and in order per publisher; higher layers retry what must
// not be lost. Package commtest tests the contract of [Conn].
//
// Workers in Go use [DialNATS].
package comm

import (
	"context"
	"errors"
	"fmt"

	"tributary/comm/wire"
)

// MaxMessageBytes is the maximum size of a message, including its header. A message that exceeds the broker's
// max_payload is sent in parts.
const MaxMessageBytes = 8 << 20

// Conn is a publish/subscribe connection to a broker. All methods are safe for concurrent use.
type Conn interface {
	// Publish sends one message. h and payload may be reused when it returns. While disconnected it fails with
	// ErrDisconnected and buffers nothing, so that an obsolete gradient cannot arrive later. It fails with
	// wire.ErrTooLarge above MaxMessageBytes, and with the error of h.Check, because a receiver would drop such a
	// message silently.
	Publish(subject string, h *wire.Header, payload []byte) error
	// Subscribe calls f for every message in order, on one goroutine per subscription. f owns the message and must
	// Release it, now or later. It must not modify Tail, which other subscriptions may share. Malformed frames, and
	// messages that arrive while the queue is full, are counted and dropped. The NATS wildcards * and > are supported.
	// Call Flush to ensure that the broker has registered the subscription.
	Subscribe(subject string, f func(subject string, m *wire.Message)) (Subscription, error)
	// Flush waits until everything published has reached the broker, at most 10 s
	// if ctx has no deadline.
	Flush(ctx context.Context) error
	Stats() Stats
	Connected() bool
	// Close stops subscriptions, lets handlers finish the messages that have arrived, flushes published messages, and
	// closes the connection. When it returns nil, no handler is running. It gives up with an error after 10 s. It must
	// not be called from a handler.
	Close() error
}

// Subscription is an active subscription. After Unsubscribe returns, no handler starts and queued messages are dropped.
// Unsubscribe does not wait for a running handler, so a handler may call it; Conn.Close does wait.
type Subscription interface{ Unsubscribe() error }

// Stats holds a connection's cumulative counters. Byte counts include headers.
type Stats struct {
	MsgsIn, MsgsOut, BytesIn, BytesOut uint64
	SavedIn, SavedOut                  uint64 // bytes that lossless coding has kept out of BytesIn and BytesOut
	Dropped                            uint64 // messages lost because a subscriber was too slow
	Malformed                          uint64 // frames that did not decode
	Reconnects                         uint64
}

// Errors of connections.
var (
	// ErrDisconnected means that the connection to the broker is down and is being restored. The message is lost;
	// sending it again later may succeed.
	ErrDisconnected = errors.New("not connected to the broker")
	// ErrClosed means that the connection was closed permanently.
	ErrClosed = errors.New("connection closed")
)

// screen checksums a large payload and checks it for non-finite values while it is still in the CPU cache.
func screen(m *wire.Message) {
	if len(m.Tail) >= 4<<10 {
		m.Screen()
	}
}

// Never reports whether err, an error from Publish, is permanent, so that the caller must report it instead of
// retrying.
func Never(err error) bool {
	return errors.Is(err, wire.ErrTooLarge) || errors.Is(err, wire.ErrBadMessage) || errors.Is(err, wire.ErrNotFinite)
}

// checkSize returns an error that wraps wire.ErrTooLarge if a frame of n bytes exceeds MaxMessageBytes.
func checkSize(subject string, n int) error {
	if n > MaxMessageBytes {
		return fmt.Errorf("publish %s: %w: %d bytes, at most %d", subject, wire.ErrTooLarge, n, MaxMessageBytes)
	}
	return nil
}

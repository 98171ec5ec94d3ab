// Package commtest says what every implementation of comm.Conn must do.
//
// Its API may change.
package commtest

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// patience is how long a test waits for what must come.
const patience = 2 * time.Minute

// Run tests an implementation of comm.Conn. connect must return two new connections to one otherwise unused broker; Run
// closes them.
func Run(t *testing.T, connect func(t *testing.T) (a, b comm.Conn)) {
	for _, c := range []struct {
		name string
		test func(t *testing.T, a, b comm.Conn)
	}{
		{"delivers", testDelivers},
		{"keeps each publisher's order", testOrder},
		{"matches wildcards", testWildcards},
		{"names the sender in the subject", testSender},
		{"carries large messages", testLarge},
		{"refuses what no receiver takes", testRefuses},
		{"reads only until Publish returns", testReuse},
		{"keeps a tail until Release", testRelease},
		{"reaches every subscription", testFanOut},
		{"counts malformed frames", testMalformed},
		{"counts messages and bytes", testStats},
		{"stops at Unsubscribe", testUnsubscribe},
		{"unsubscribes from a handler", testUnsubscribeInside},
		{"waits for handlers in Close", testCloseWaits},
		{"waits in Close for a handler after Unsubscribe", testCloseAfterUnsubscribe},
		{"lets handlers finish what arrived", testCloseDrains},
		{"fails after Close", testClosed},
		{"serves many goroutines", testConcurrent},
		{"closes while others publish", testCloseRace},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := connect(t)
			t.Cleanup(func() {
				if err := errors.Join(a.Close(), b.Close()); err != nil {
					t.Errorf("Close: %v", err)
				}
			})
			c.test(t, a, b)
		})
	}
}

// got is a message that arrived; its memory is its own.
type got struct {
	subject string
	wire.Header
	tail []byte
}

// collect subscribes and returns a channel with room for n messages. Those
// that do not fit fail the test.
func collect(t *testing.T, c comm.Conn, subject string, n int) (<-chan got, comm.Subscription) {
	t.Helper()
	ch := make(chan got, n)
	sub := subscribe(t, c, subject, func(subject string, m *wire.Message) {
		defer m.Release()
		select {
		case ch <- got{subject, m.Header, bytes.Clone(m.Tail)}:
		default:
			t.Errorf("%s: more than %d messages", subject, n)
		}
	})
	return ch, sub
}

// subscribe returns when the broker knows of the subscription.
func subscribe(t *testing.T, c comm.Conn, subject string, f func(string, *wire.Message)) comm.Subscription {
	t.Helper()
	sub, err := c.Subscribe(subject, f)
	if err != nil {
		t.Fatalf("Subscribe(%s): %v", subject, err)
	}
	flush(t, c)
	return sub
}

func flush(t *testing.T, c comm.Conn) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := c.Flush(ctx); err != nil {
		t.Fatalf("Flush: %v", err)
	}
}

func header(seq uint64) *wire.Header { return &wire.Header{Kind: wire.Push, Job: "j", Seq: seq} }

func publish(t *testing.T, c comm.Conn, subject string, seq uint64, tail []byte) {
	t.Helper()
	if err := c.Publish(subject, header(seq), tail); err != nil {
		t.Fatalf("Publish(%s): %v", subject, err)
	}
}

// next is the next message.
func next[T any](t *testing.T, ch <-chan T) T {
	t.Helper()
	select {
	case m := <-ch:
		return m
	case <-time.After(patience):
		t.Fatal("nothing arrives")
		panic("unreachable")
	}
}

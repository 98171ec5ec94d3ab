package commtest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

func testUnsubscribe(t *testing.T, a, b comm.Conn) {
	started, release := make(chan uint64, 200), make(chan struct{})
	sub := subscribe(t, b, "tb.j.x", func(_ string, m *wire.Message) {
		started <- m.Seq
		<-release
		m.Release()
	})
	for seq := range uint64(100) {
		publish(t, a, "tb.j.x", seq, nil)
	}
	flush(t, a)
	next(t, started)
	flush(t, b) // one handler runs, 99 messages are queued
	for range 2 {
		if err := sub.Unsubscribe(); err != nil {
			t.Errorf("Unsubscribe: %v", err)
		}
	}
	for seq := range uint64(10) {
		publish(t, a, "tb.j.x", seq, nil)
	}
	flush(t, a)
	close(release)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if len(started) > 0 {
		t.Errorf("%d handlers started after Unsubscribe", len(started))
	}
}

func testUnsubscribeInside(t *testing.T, a, b comm.Conn) {
	done := make(chan error, 10)
	subs := make(chan comm.Subscription, 1)
	subs <- subscribe(t, b, "tb.j.x", func(_ string, m *wire.Message) {
		m.Release()
		done <- (<-subs).Unsubscribe()
	})
	for seq := range uint64(10) {
		publish(t, a, "tb.j.x", seq, nil)
	}
	if err := next(t, done); err != nil {
		t.Error(err)
	}
	flush(t, a)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if len(done) > 0 {
		t.Error("a handler started after Unsubscribe in the handler before it")
	}
}

func testCloseWaits(t *testing.T, a, b comm.Conn) { closeWaits(t, a, b, false) }

func testCloseAfterUnsubscribe(t *testing.T, a, b comm.Conn) { closeWaits(t, a, b, true) }

func closeWaits(t *testing.T, a, b comm.Conn, unsubscribe bool) {
	started, release := make(chan struct{}), make(chan struct{})
	var mu sync.Mutex
	ended := false
	sub := subscribe(t, b, "tb.j.x", func(_ string, m *wire.Message) {
		defer m.Release()
		close(started)
		<-release
		mu.Lock()
		defer mu.Unlock()
		ended = true
	})
	publish(t, a, "tb.j.x", 1, nil)
	next(t, started)
	if unsubscribe {
		if err := sub.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
	}
	closed := make(chan error, 1)
	go func() { closed <- b.Close() }()
	select {
	case <-closed:
		t.Error("Close returned while a handler ran")
	case <-time.After(20 * time.Millisecond): // that nothing happens can only be watched for a while
	}
	close(release)
	if err := next(t, closed); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if !ended {
		t.Error("Close returned before the handler did")
	}
}

func testCloseDrains(t *testing.T, a, b comm.Conn) {
	const n = 100
	start := make(chan struct{})
	var seen []uint64
	first := make(chan struct{}, n)
	subscribe(t, b, "tb.j.x", func(_ string, m *wire.Message) {
		defer m.Release()
		first <- struct{}{}
		<-start
		seen = append(seen, m.Seq)
	})
	for seq := range uint64(n) {
		publish(t, a, "tb.j.x", seq, nil)
	}
	flush(t, a)
	next(t, first)
	flush(t, b) // everything has arrived at b
	closed := make(chan error, 1)
	go func() { closed <- b.Close() }()
	close(start)
	if err := next(t, closed); err != nil {
		t.Fatal(err)
	}
	if len(seen) != n { // no lock: no handler runs any more, as the race detector confirms
		t.Errorf("%d of %d messages were handled", len(seen), n)
	}
}

func testClosed(t *testing.T, a, b comm.Conn) {
	sub := subscribe(t, b, "tb.j.x", func(_ string, m *wire.Message) { m.Release() })
	for range 2 {
		if err := b.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	}
	if b.Connected() {
		t.Error("Connected() = true")
	}
	if err := b.Publish("tb.j.x", header(1), nil); !errors.Is(err, comm.ErrClosed) {
		t.Errorf("Publish = %v, want ErrClosed", err)
	}
	if _, err := b.Subscribe("tb.j.x", func(string, *wire.Message) {}); !errors.Is(err, comm.ErrClosed) {
		t.Errorf("Subscribe = %v, want ErrClosed", err)
	}
	if err := b.Flush(context.Background()); !errors.Is(err, comm.ErrClosed) {
		t.Errorf("Flush = %v, want ErrClosed", err)
	}
	if err := sub.Unsubscribe(); err != nil {
		t.Errorf("Unsubscribe after Close = %v", err)
	}
	publish(t, a, "tb.j.x", 1, nil) // the other connection lives
	flush(t, a)
}

func testCloseRace(t *testing.T, a, b comm.Conn) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(stop)
	arrived := make(chan struct{}, 1)
	subscribe(t, b, "tb.j.x", func(_ string, m *wire.Message) {
		m.Release()
		select {
		case arrived <- struct{}{}:
		default:
		}
	})
	for _, c := range []comm.Conn{a, b} {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if err := c.Publish("tb.j.x", header(1), []byte("tail")); err != nil {
					if c == a || !errors.Is(err, comm.ErrClosed) {
						t.Errorf("Publish = %v", err)
					}
					return
				}
			}
		})
	}
	next(t, arrived)
	if err := b.Close(); err != nil {
		t.Errorf("Close while others publish: %v", err)
	}
}

package machines

import (
	"context"
	"time"
)

// Watcher tells a launcher what it knows about the run; see [Peers.Watch].
type Watcher interface {
	Watch() (Status, <-chan struct{})
}

// Await waits until the status meets a condition, or ctx ends. It returns the last status.
func Await(ctx context.Context, w Watcher, meets func(Status) bool) Status {
	for {
		s, changed := w.Watch()
		if meets(s) {
			return s
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return s
		}
	}
}

// AwaitDuty waits until the launcher has something to do or ctx ends, and says what it waits for.
func AwaitDuty(ctx context.Context, w Watcher, say func(string, ...any)) Status {
	line := WaitingLine{Say: say}
	return Await(ctx, w, func(s Status) bool {
		line.Show(s.Awaited)
		return s.Duty != Wait
	})
}

// Until returns a context that ends when check returns an error, which becomes its cause.
func Until(ctx context.Context, w Watcher, check func(Status) error) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go Await(ctx, w, func(s Status) bool { // It runs until the context ends.
		if err := check(s); err != nil {
			cancel(err)
		}
		return false
	})
	return ctx, func() { cancel(nil) }
}

// While returns a context that ends when the launcher has another duty.
func While(ctx context.Context, w Watcher, duty Duty) (context.Context, func()) {
	return Until(ctx, w, func(s Status) error {
		if s.Duty != duty {
			return context.Canceled
		}
		return nil
	})
}

// WaitingLine prints what a launcher waits for, once that has lasted for a moment, and again every minute.
type WaitingLine struct {
	Say func(format string, args ...any)

	text string
	due  time.Time
}

// Show notes what the launcher waits for now, or with "" that it waits for nothing.
func (w *WaitingLine) Show(text string) {
	if text != w.text {
		w.text = text
		w.due = time.Now().Add(2 * time.Second)
	}
	if text != "" && time.Now().After(w.due) {
		w.Say("waiting for %s", text)
		w.due = time.Now().Add(time.Minute)
	}
}

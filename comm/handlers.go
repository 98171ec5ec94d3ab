package comm

import (
	"context"
	"errors"
	"sync"
	"time"
)

// closeTimeout is how long Close waits for handlers.
const closeTimeout = 10 * time.Second

var errHandlers = errors.New("handlers did not end within 10 s of closing")

// handlers tracks a connection's running message handlers, and stops new ones from starting after shut. NATS alone
// guarantees less: a subscription may start one more handler after Unsubscribe, and a broken connection closes while
// handlers still run.
type handlers struct {
	mu      sync.Mutex
	running int           // guarded by mu
	idle    chan struct{} // made by shut, closed when nothing runs; guarded by mu
}

// tap is the switch that stops new handlers of one subscription from starting.
type tap struct{ off bool } // guarded by the mu of the connection's handlers

// enter reports whether a handler of subscription t may start. If so, the caller must call leave when it finishes.
func (g *handlers) enter(t *tap) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.idle != nil || t.off {
		return false
	}
	g.running++
	return true
}

func (g *handlers) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running--; g.running == 0 && g.idle != nil {
		close(g.idle)
	}
}

func (g *handlers) turnOff(t *tap) {
	g.mu.Lock()
	defer g.mu.Unlock()
	t.off = true
}

// shut keeps handlers from starting and waits until none runs. It reports whether
// that was before ctx ended.
func (g *handlers) shut(ctx context.Context) bool {
	g.mu.Lock()
	if g.idle == nil {
		g.idle = make(chan struct{})
		if g.running == 0 {
			close(g.idle)
		}
	}
	idle := g.idle
	g.mu.Unlock()
	return await(ctx, idle)
}

// await waits for done to close or ctx to end, and reports whether done closed. If both have happened, it returns true.
func await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
	}
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

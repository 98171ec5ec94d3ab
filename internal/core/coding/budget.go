package coding

import (
	"runtime"
	"sync"
	"time"
)

// Coding pays only while the network is the limit. So a process earns CPU time for it by waiting for its links, and
// sends raw tensors when that is spent. A fast link earns nothing, and one that coding would leave idle stops earning.
const (
	// coreShare is the part of the cores that a wait earns. Coding on all cores then takes at most half as long as the waits.
	coreShare = 0.5
	// mostSaved limits how long coding continues after a link has become fast.
	mostSaved = time.Second
	// coreRate is the rate of a link, in bytes per second, that one core can serve with codes and TLS in both directions.
	coreRate = 250e6
)

// Budget is the CPU time that all connections of a process may spend on coding.
type Budget struct {
	mu     sync.Mutex
	left   time.Duration // guarded by mu
	earned time.Time     // the end of the latest wait; guarded by mu
}

// Process is the budget of this process.
var Process = new(Budget)

// Waited records that the network has held back a connection's bytes from one time to another, and has delivered the
// given number meanwhile. It reports whether the link was slow enough for coding. Simultaneous waits count once.
func (b *Budget) Waited(from, to time.Time, delivered int64) (slow bool) {
	cores := float64(runtime.GOMAXPROCS(0))
	if float64(delivered) >= cores*coreRate*to.Sub(from).Seconds() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if wait := min(to.Sub(from), to.Sub(b.earned)); wait > 0 {
		earns := func(d time.Duration) time.Duration { return time.Duration(coreShare * cores * float64(d)) }
		b.left, b.earned = min(b.left+earns(wait), earns(mostSaved)), to
	}
	return true
}

// Allows reports whether any time is left.
func (b *Budget) Allows() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.left > 0
}

// Spend takes CPU time from the budget. Later waits first pay for what exceeds it.
func (b *Budget) Spend(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left -= d
}

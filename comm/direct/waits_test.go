package direct

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tributary/internal/core/coding"
	"tributary/internal/test/bubble"
)

// drained returns a meter for a socket that delivers a megabyte as the function says, after that has happened.
func drained(delivered func(after time.Duration) int64) *waitMeter {
	const n = 1 << 20
	var closed atomic.Bool
	began := time.Now()
	m := &waitMeter{budget: new(coding.Budget), look: func() backlog {
		if closed.Load() {
			return backlog{}
		}
		done := min(delivered(time.Since(began)), n)
		inFlight := min(64<<10, n-done)
		return backlog{n - done - inFlight, inFlight, done}
	}}
	m.wrote(n, began)
	time.Sleep(time.Minute)
	closed.Store(true)
	time.Sleep(rarestLook)
	synctest.Wait()
	return m
}

func TestOnlyASlowLinkIsTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		delivered func(time.Duration) int64
		limit     bool
	}{
		"60 Mbit/s":                  {func(d time.Duration) int64 { return int64(7.5e6 * d.Seconds()) }, true},
		"a burst before 1 Mbit/s":    {func(d time.Duration) int64 { return 500_000 + int64(125e3*d.Seconds()) }, true},
		"a window for each 80 ms":    {func(d time.Duration) int64 { return int64(d/(80*time.Millisecond)) << 16 }, true},
		"25 Gbit/s":                  {func(d time.Duration) int64 { return int64(3e9 * d.Seconds()) }, false},
		"a delayed acknowledgement":  {func(d time.Duration) int64 { return int64(d/(40*time.Millisecond)) << 20 }, false},
		"a peer that never responds": {func(time.Duration) int64 { return 0 }, false},
	} {
		bubble.Test(t, func(t *testing.T) {
			if m := drained(c.delivered); m.isLimit() != c.limit || m.watching {
				t.Errorf("%s: is the limit %v, and still watched %v", name, m.isLimit(), m.watching)
			}
		})
	}
}

// A worker refills its socket when a chunk is acknowledged, so that little is unsent, and the network's queue has the rest.
func TestBytesInTheNetworksQueueWaitToo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const segment, lasts = 16 << 10, time.Second
		began := time.Now()
		m := &waitMeter{budget: new(coding.Budget), look: func() (b backlog) {
			if since := time.Since(began); since < lasts {
				b = backlog{unsent: segment / 2, inFlight: 8 * segment, delivered: int64(since/(8*time.Millisecond)) * segment}
			}
			return b
		}}
		m.wrote(segment, began)
		time.Sleep(lasts + rarestLook)
		if m.spend(lasts / 3); !m.isLimit() {
			t.Error("a full link has not earned a third of its time")
		}
	})
}

func TestCodingEndsWithoutWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		slow := func(d time.Duration) int64 { return int64(1e6 * d.Seconds()) }
		spent, fast := drained(slow), drained(slow)
		spent.spend(time.Hour)
		if fast.wrote(limitedBytes/2, time.Now()); !fast.isLimit() {
			t.Error("coding ends as soon as the codes do not wait")
		}
		if fast.wrote(limitedBytes/2, time.Now()); spent.isLimit() || fast.isLimit() {
			t.Errorf("coding continues: without a budget %v, on a fast link %v", spent.isLimit(), fast.isLimit())
		}
	})
}

func TestBlockedWriteCountsWhereNoBacklogIsSeen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &waitMeter{budget: new(coding.Budget)}
		if m.wrote(1<<20, time.Now().Add(-slowWrite/2)); m.isLimit() {
			t.Error("a short write counts")
		}
		if m.wrote(1<<20, time.Now().Add(-slowWrite)); !m.isLimit() {
			t.Error("a long write does not count")
		}
	})
}

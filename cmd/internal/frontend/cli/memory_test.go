package cli

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestMemory(t *testing.T) {
	none := func() (uint64, error) { return 0, memlimit.ErrNoLimit }
	for name, c := range map[string]struct {
		machine, group memlimit.Provider
		want           int64
	}{
		"unknown":            {none, none, 0},
		"a machine":          {memlimit.Limit(16), none, 16},
		"a container":        {memlimit.Limit(16), memlimit.Limit(4), 4},
		"more than there is": {memlimit.Limit(16), memlimit.Limit(99), 16},
	} {
		if got := leastLimit(c.machine, c.group); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
	if got := Memory(); got < 64<<20 {
		t.Errorf("this machine has %d bytes", got)
	}
}

// The collector's pace follows the live heap: 400 MB of live data do not allow 400 MB of garbage.
func TestPace(t *testing.T) {
	before := debug.SetGCPercent(100)
	defer debug.SetGCPercent(before)
	p := &pace{ownPercent: true}
	p.set()
	big := make([]byte, 400<<20)
	for end := time.Now().Add(time.Minute); ; runtime.Gosched() {
		runtime.GC()
		now := debug.SetGCPercent(100)
		if debug.SetGCPercent(now); now == garbagePercent {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("the heap may grow by %d percent, want %d", now, garbagePercent)
		}
	}
	runtime.KeepAlive(big)
	if got := percentFor(1 << 20); got != 1600 {
		t.Errorf("a small heap may grow by %d percent, want 1600", got)
	}
}

func TestSoftLimit(t *testing.T) {
	const mb = 1 << 20
	for name, c := range map[string]struct {
		usage
		capacity, want int64
	}{
		"vectors outside the heap count":   {usage{live: 50 * mb, runtime: 60 * mb, outside: 800 * mb}, 1000 * mb, 100 * mb},
		"some garbage always fits":         {usage{live: 50 * mb, overhead: 10 * mb, runtime: 70 * mb, outside: 990 * mb}, 1000 * mb, 92 * mb},
		"garbage is bounded without limit": {usage{live: 50 * mb, runtime: 60 * mb}, 0, 178 * mb},
		"free pages are kept":              {usage{live: 50 * mb, runtime: 700 * mb}, 1000 * mb, 700 * mb},
		"free pages yield to the capacity": {usage{live: 50 * mb, runtime: 700 * mb, outside: 600 * mb}, 1000 * mb, 300 * mb},
	} {
		if got := c.limit(c.capacity, true); got != c.want {
			t.Errorf("%s: got %d MiB, want %d", name, got/mb, c.want/mb)
		}
	}
}

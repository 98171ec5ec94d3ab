// Package bubble runs tests in virtual time. Tests call [Test] in place of synctest.Test, which can crash under the race
// detector.
//
// In Go 1.26 all timers of a synctest bubble share one context of the race detector. If two threads find an expired
// timer at the same moment, they corrupt that context, and the process ends with SIGSEGV or "ThreadSanitizer: CHECK
// failed" (go.dev/issue/78156). With one running thread they cannot. The detector still finds data races, because it
// checks how accesses are synchronized and not whether they overlap.
package bubble

import (
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

var (
	mu      sync.Mutex
	running int // number of bubbles that limit GOMAXPROCS; guarded by mu
	before  int // GOMAXPROCS before the first of them; guarded by mu
)

// Test is like synctest.Test. Under the race detector it sets GOMAXPROCS to 1 until f and its goroutines have ended.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		enter()
		defer leave()
	}
	synctest.Test(t, f)
}

func enter() {
	mu.Lock()
	defer mu.Unlock()
	if running++; running == 1 {
		before = runtime.GOMAXPROCS(1)
	}
}

func leave() {
	mu.Lock()
	defer mu.Unlock()
	if running--; running == 0 {
		runtime.GOMAXPROCS(before)
	}
}

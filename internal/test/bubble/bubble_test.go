package bubble

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// Under the race detector, this test crashes if it calls synctest.Test directly.
func TestExpiredTimers(t *testing.T) {
	procs := runtime.GOMAXPROCS(0)
	Test(t, func(*testing.T) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 20000 {
					<-time.After(0)
				}
			})
		}
		wg.Wait()
	})
	if now := runtime.GOMAXPROCS(0); now != procs {
		t.Errorf("GOMAXPROCS is %d after the test, want %d", now, procs)
	}
}

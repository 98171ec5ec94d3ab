package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/internal/client"
	"tributary/internal/test/tier"
)

// usage is what a process has taken.
type usage struct {
	heap       uint64
	goroutines int
	files      int
}

func used(t *testing.T) usage {
	t.Helper()
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // what finalizers freed
	runtime.ReadMemStats(&m)
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Logf("descriptors are not counted: %v", err)
	}
	return usage{m.HeapAlloc, runtime.NumGoroutine(), len(files)}
}

// What a finished job may leave on a server with all its parts: subscriptions that call it
// back, its record, and how it stands.
const (
	leftBytes      = 96 << 10
	leftGoroutines = 10 // two shards, coordinator and host wait with a subscription each; the host also hears news and servers
)

// TestSoak: jobs start and finish for ten minutes while workers come and go. At the end broker,
// servers and workers, all in this process, take what they took after the first minute, and for
// each job that has finished since no more than stated. TRIBUTARY_LONG_RUN=3m shortens the run.
func TestSoak(t *testing.T) {
	tier.Soak(t)
	long := 10 * time.Minute
	if text := os.Getenv("TRIBUTARY_LONG_RUN"); text != "" {
		var err error
		if long, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	b, err := broker.Start(broker.Options{StoreDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { noError(t, b.Close()) }()
	dial := func(name string) comm.Conn {
		c, err := comm.DialNATS(context.Background(), comm.Options{URL: b.URL(), Name: name, Wait: patience})
		if err != nil {
			t.Error(err)
		}
		return c
	}
	own := dial("test")
	defer func() { noError(t, own.Close()) }()
	auth, err := authority.OpenJetStream(t.Context(), comm.Raw(own), authority.JetStreamOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { noError(t, auth.Close()) }()
	all := hall{t: t, dial: dial, auth: auth, dir: t.TempDir()}
	n, stop := all.start("ps-1")
	defer stop()
	var jobs, workers atomic.Int64
	// run has jobs trained, two at a time, and returns when they all rest.
	run := func(d time.Duration) usage {
		until := time.Now().Add(d)
		var lanes sync.WaitGroup
		for lane := range 2 {
			lanes.Go(func() {
				for time.Now().Before(until) {
					h := all
					h.submit(fmt.Sprintf("soak-%d-%d", lane, jobs.Add(1)), 500)
					h.crowd(&workers)
				}
			})
		}
		lanes.Wait()
		all.await("all jobs rest", func() bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			for _, r := range n.jobs {
				if !r.resting() {
					return false
				}
			}
			return true
		})
		return used(t)
	}
	first, before := run(long/10), jobs.Load()
	last := run(long - long/10)
	more := int(jobs.Load() - before)
	t.Logf("%d jobs, %d workers; after the first tenth %+v, %d jobs later %+v", jobs.Load(), workers.Load(), first, more, last)
	if last.files > first.files+2 {
		t.Errorf("%d descriptors, %d before", last.files, first.files)
	}
	if most := first.goroutines + 20 + more*leftGoroutines; last.goroutines > most {
		t.Errorf("%d goroutines, want %d at most", last.goroutines, most)
	}
	if most := first.heap + first.heap/4 + uint64(more)*leftBytes; last.heap > most {
		t.Errorf("%d bytes, want %d at most", last.heap, most)
	}
}

// crowd trains the job with workers that come and go.
func (h *hall) crowd(count *atomic.Int64) {
	var done atomic.Bool
	var crowd sync.WaitGroup
	for i := range 3 {
		crowd.Go(func() {
			for turn := 0; !done.Load(); turn++ {
				count.Add(1)
				ctx, cancel := context.WithTimeout(h.t.Context(), time.Duration(500+rand.IntN(3000))*time.Millisecond)
				name := fmt.Sprintf("w%d-%d", i, turn)
				conn := h.dial(name)
				err := h.serve(ctx, client.Options{Conn: conn, Job: h.rec.Name, Worker: name})
				over := ctx.Err() != nil
				cancel()
				noError(h.t, conn.Close())
				if errors.Is(err, client.ErrDone) {
					done.Store(true)
				} else if !over {
					h.t.Errorf("worker %s of %s: %v", name, h.rec.Name, err)
					return
				}
			}
		})
	}
	crowd.Wait()
}

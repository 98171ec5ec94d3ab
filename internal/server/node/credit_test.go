package node_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/job/plan"
)

// TestSlowShards: shards that take a hundred times as long pace their workers. Every
// byte that was sent is accounted for, nothing twice, and what waits never exceeds what
// the job was admitted with.
func TestSlowShards(t *testing.T) {
	const params, workers = 1 << 17, 2
	p := newSlowPlace(t, params, 1<<12, broker.Options{}, workers, 100, func(s *job.Spec) {
		// If load made a rank move, its push would be sent twice.
		s.Timeouts.Start = job.Duration(time.Hour)
		s.Timeouts.Worker = job.Duration(time.Minute)
	})
	pipe, err := plan.Compile(p.rec)
	if err != nil {
		t.Fatal(err)
	}
	var g errgroup.Group
	var sent, ended atomic.Uint64
	for i := range workers {
		w := p.join(fmt.Sprintf("w%d", i), p.dial(p.url))
		g.Go(func() error {
			defer func() {
				sent.Add(w.Stats().BytesOut)
				ended.Add(1)
			}()
			for grad := make([]float32, params); ; {
				work, err := w.Pull(t.Context())
				if errors.Is(err, client.ErrDone) {
					return w.Close()
				}
				if err != nil {
					return err
				}
				for _, rank := range work.Ranks {
					if err := w.Push(t.Context(), client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad}); err != nil {
						return err
					}
				}
			}
		})
	}
	waited := false
	look := func() (in uint64) {
		t.Helper()
		all, err := cluster.StatsOf(t.Context(), comm.Raw(p.control), p.rec)
		if err != nil {
			return 0 // busy
		}
		for _, s := range all {
			if most := pipe.InFlight(s.Shard); s.Staged+s.Waiting > uint64(most) || s.NoRoom > 0 {
				t.Errorf("shard %d: %d bytes staged and %d waiting, at most %d; %d refused", s.Shard, s.Staged, s.Waiting, most, s.NoRoom)
			}
			waited = waited || s.Waiting > 0
			in += s.BytesIn
		}
		return in
	}
	for ended.Load() < workers {
		look() // It waits for the server's answer.
	}
	noError(t, g.Wait())
	in := look()
	for start := time.Now(); in == 0 && time.Since(start) < patience; in = look() {
	}
	if in != sent.Load() || in != 2*workers*4*params {
		t.Errorf("workers sent %d bytes, shards got %d, the steps need %d", sent.Load(), in, 2*workers*4*params)
	}
	if !waited {
		t.Error("nothing ever waited: the shards were not slow")
	}
}

// TestFlood: who heeds no window is answered for each chunk, and costs no memory.
func TestFlood(t *testing.T) {
	const params, chunk, flood = 1 << 15, 1 << 12, 1000
	p := newSlowPlace(t, params, chunk, broker.Options{}, 1, 100)
	pipe, err := plan.Compile(p.rec)
	if err != nil {
		t.Fatal(err)
	}
	defer p.join("polite", p.dial(p.url)).Close() // shards start with the job
	conn := p.dial(p.url)
	var full atomic.Int64
	answers := make(chan wire.Code, flood)
	up := make(chan struct{}, 1)
	if _, err := conn.Subscribe(comm.WorkerSubject(p.job, "rude"), func(_ string, m *wire.Message) {
		if m.Credit > 0 { // The pushes that wait for the shard to listen can fill its queue, too.
			full.Add(1)
		}
		if m.Step == 0 {
			select {
			case up <- struct{}{}:
			default:
			}
			m.Release()
			return
		}
		answers <- m.Code
		m.Release()
	}); err != nil {
		t.Fatal(err)
	}
	noError(t, conn.Flush(t.Context()))
	tail := make([]byte, 4*chunk)
	h := wire.Header{Kind: wire.Push, Job: p.job, Worker: "rude", Count: chunk, CRC: wire.Checksum(tail)}
	for listens := false; !listens; { // what comes before the shard does is nobody's
		noError(t, conn.Publish(comm.ShardSubject(p.job, 0, "rude"), &h, tail))
		select {
		case <-up:
			listens = true
		case <-time.After(10 * time.Millisecond):
		}
	}
	h.Step = 1
	for range flood {
		noError(t, conn.Publish(comm.ShardSubject(p.job, 0, "rude"), &h, tail))
	}
	for i := range flood {
		select {
		case code := <-answers:
			if code == wire.OK {
				t.Fatal("a stranger's chunk was taken")
			}
		case <-time.After(patience):
			t.Fatalf("%d answers to %d chunks", i, flood)
		}
	}
	// A slowed shard sleeps 99 times as long as it was descheduled, which can outlast one request for its statistics.
	all, err := cluster.StatsOf(t.Context(), comm.Raw(p.control), p.rec)
	for start := time.Now(); err != nil && time.Since(start) < patience; {
		all, err = cluster.StatsOf(t.Context(), comm.Raw(p.control), p.rec)
	}
	noError(t, err)
	at := slices.IndexFunc(all, func(s cluster.ShardStats) bool { return s.Shard == 0 })
	if at < 0 {
		t.Fatalf("nothing of shard 0: %+v", all)
	}
	if s := all[at]; full.Load() == 0 || s.NoRoom != uint64(full.Load()) || s.Waiting != 0 || pipe.InFlight(0) >= flood*4*chunk {
		t.Errorf("%d answers that there is no room, the shard counts %d, and %d bytes that wait", full.Load(), s.NoRoom, s.Waiting)
	}
}

package coord

import (
	"fmt"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
)

// A coordinator that stood still (suspended, or on a machine that had no time for it)
// has heard nobody. It does not hold that against anybody: what they said is in its
// inbox.
func TestStoodStill(t *testing.T) {
	for _, first := range []string{"tick", "beat"} {
		o := running(t, nil)
		n := len(o.decided)
		o.now += time.Hour
		if first == "tick" {
			o.do(o.c.Tick(o.now))
		}
		o.beat("b")
		if first == "beat" {
			o.do(o.c.Tick(o.now))
		}
		o.beat("a")
		o.report(1, 1)
		o.tick(timeout / 2)
		if len(o.decided) != n || len(o.c.workers.alive()) != 2 {
			t.Errorf("%s first: decided %+v, alive %v", first, o.last(), o.c.workers.alive())
		}
		o.status("")
		o.beat("a")
		o.tick(timeout) // awake again, it counts
		if len(o.c.workers.alive()) != 1 {
			t.Errorf("%s first: alive %v after b was silent", first, o.c.workers.alive())
		}
	}
	// Nor does it give up a job that waits for workers.
	o := newOffice(t, nil)
	o.ready()
	o.now += time.Hour
	o.tick(0)
	if len(o.decided) != 0 {
		t.Errorf("decided %+v", o.last())
	}
}

// What a beat says of decisions is looked up, now and again, and not believed: nothing
// is decided for it.
func TestLyingBeats(t *testing.T) {
	o := running(t, nil)
	n, looked := len(o.decided), 0
	for i := range uint64(1000) {
		o.hear(wire.Header{Kind: wire.Beat, Worker: "a", Incarnation: 1, Seq: 1, Known: 1<<40 + i}, nil)
		o.tick(time.Millisecond)
		for _, x := range o.outs {
			if x.Kind == Recall {
				looked++
				o.recalled()
			}
		}
		o.outs = nil
	}
	if len(o.decided) != n || looked == 0 || looked > 3 {
		t.Errorf("%d decisions and %d looks for 1000 beats in a second", len(o.decided)-n, looked)
	}
}

// crowd is a running job of many workers, one rank or so each. Its rounds draw from so
// many clients, if any.
func crowd(tb testing.TB, workers, ranks, shards int, who round.Who, clients int) *Coordinator {
	tb.Helper()
	cfg := Config{Terms: protocol.Terms{Job: "job", Ranks: ranks, Shards: shards, Steps: 1 << 40, Closing: round.Closing{Who: who}}, Workers: workers, OnLoss: job.Reassign, WorkerTimeout: timeout, Nonce: 5}
	if clients > 0 {
		cfg.Cohorts = round.Cohorts{Seed: 1, Clients: clients, Places: ranks}
	}
	c := New(cfg, nil, 0, time.Hour)
	var do func(outs []Out)
	do = func(outs []Out) {
		for _, x := range append([]Out(nil), outs...) {
			switch x.Kind {
			case Propose:
				do(c.Decided(x.Decision.N, time.Hour))
			case Enlist:
				do(c.Enlisted(x.Worker, x.Nonce, x.Nonce, time.Hour))
			}
		}
	}
	for k := range shards {
		do(c.Handle(wire.NewMessage(wire.Header{Kind: wire.Ready, Job: "job", Shard: uint32(k), Epoch: uint64(k + 1)}, nil, nil), time.Hour))
	}
	for i := range workers {
		do(c.Handle(wire.NewMessage(wire.Header{Kind: wire.Join, Job: "job", Worker: fmt.Sprint("worker-", i), Seq: uint64(i + 1), Text: protocol.OwnVersions().String()}, nil, nil), time.Hour))
	}
	if c.led.Timeline != 1 {
		tb.Fatalf("not running: %+v", c.led)
	}
	return c
}

// BenchmarkBeats is one second of the life of a coordinator: every worker says three
// times that it lives, the clock ticks, people are told how the job stands. ns/op
// over 10⁹ is the share of a core that it takes.
func BenchmarkBeats(b *testing.B) {
	for _, workers := range []int{4, 1000, 4000} {
		b.Run(fmt.Sprintf("workers=%d", workers), func(b *testing.B) {
			c := crowd(b, workers, 4096, 64, round.Everybody, 0)
			beats := make([][]byte, workers)
			for i := range beats {
				beats[i] = wire.Append(nil, &wire.Header{Kind: wire.Beat, Job: "job", Worker: fmt.Sprint("worker-", i), Seq: uint64(i + 1), Incarnation: uint64(i + 1), Known: c.led.N}, nil)
			}
			now := time.Hour
			for b.Loop() {
				for tick := range 20 {
					now += 50 * time.Millisecond
					for i := range workers {
						if i%20 != tick && (i+7)%20 != tick && (i+14)%20 != tick {
							continue
						}
						m, err := wire.Decode(beats[i], nil)
						if err != nil {
							b.Fatal(err)
						}
						c.Handle(m, now)
					}
					c.Tick(now)
					c.Progress()
				}
			}
			if len(c.workers.alive()) != workers || c.led.View != 1 {
				b.Fatalf("%d workers alive in view %d", len(c.workers.alive()), c.led.View)
			}
		})
	}
}

// BenchmarkClose is one step that closes by decision: every shard reports every rank.
func BenchmarkClose(b *testing.B) {
	const ranks, shards = 256, 64
	c := crowd(b, 16, ranks, shards, round.Decided, 0)
	step := uint64(0)
	for b.Loop() {
		var closed *ledger.Decision
		for r, w := range c.led.Ranks {
			for k := range shards {
				h := wire.Header{Kind: wire.Staged, Job: "job", Timeline: 1, View: 1, Shard: uint32(k), Epoch: uint64(k + 1), Rank: uint32(r), Step: step, Worker: w.Worker, Incarnation: w.Incarnation}
				for _, x := range c.Handle(wire.NewMessage(h, nil, nil), time.Hour) {
					if x.Kind == Propose {
						closed = x.Decision
					}
				}
			}
		}
		if closed == nil || closed.Kind != ledger.Close || closed.Step != step {
			b.Fatalf("step %d: decided %+v", step, closed)
		}
		c.Decided(closed.N, time.Hour)
		step++
	}
}

// BenchmarkRound is one round: it is opened, every shard reports every client, it closes.
func BenchmarkRound(b *testing.B) {
	const places, workers, shards = 4096, 1000, 4
	c := crowd(b, workers, places, shards, round.Decided, 1_000_000)
	for b.Loop() {
		step := c.led.Round.Step
		var due *ledger.Decision
		for r, w := range c.led.Ranks {
			for k := range shards {
				h := wire.Header{Kind: wire.Staged, Job: "job", Timeline: 1, View: c.led.View, Shard: uint32(k), Epoch: uint64(k + 1), Rank: uint32(r), Step: step, Worker: w.Worker, Incarnation: w.Incarnation}
				for _, x := range c.Handle(wire.NewMessage(h, nil, nil), time.Hour) {
					if x.Kind == Propose {
						due = x.Decision
					}
				}
			}
		}
		for _, want := range []ledger.Kind{ledger.Close, ledger.Open} {
			if due == nil || due.Kind != want || due.Step != step {
				b.Fatalf("round %d: decided %+v, want %s", step, due, want)
			}
			outs := c.Decided(due.N, time.Hour)
			due, step = outs[len(outs)-1].Decision, step+1
		}
	}
}

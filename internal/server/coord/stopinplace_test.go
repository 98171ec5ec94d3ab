package coord

import (
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
)

// leave says that workers go; nobody of them comes back.
func (o *office) leave(names ...string) {
	o.t.Helper()
	for _, n := range names {
		o.hear(wire.Header{Kind: wire.Leave, Worker: n, Seq: o.c.workers.byName[n].nonce}, nil)
	}
}

// wait lets time pass in which shards say how far they are, and promise what they can.
func (o *office) wait(d time.Duration, versions ...uint64) {
	o.t.Helper()
	for ; d > 0; d -= longestGap {
		for k, v := range versions {
			o.fromShard(k, wire.Header{Kind: wire.Report, Lo: v, Hi: v}, nil)
		}
		for _, h := range o.said(ToShard, wire.Hold) {
			o.fromShard(int(h.Shard), wire.Header{Kind: wire.Held, Seq: h.Seq, Step: h.Step, Free: versions[h.Shard], Lo: versions[h.Shard]}, nil)
		}
		o.tick(longestGap)
	}
}

// A job without workers stops where it stands, whether they went before or after
// somebody asked for the stop, or after it was decided.
func TestStopWithoutWorkers(t *testing.T) {
	for _, when := range []string{"before", "after", "decided"} {
		for _, who := range []round.Who{round.Everybody, round.Each} {
			o := running(t, func(c *Config) { c.Closing.Who = who })
			o.saved(10)
			o.report(12, 12)
			if when == "before" {
				o.leave("a", "b")
			}
			o.said(ToShard, wire.Hold)
			o.requestStop(true)
			if when == "decided" {
				o.held(12)
				if d := o.last(); d.Kind != ledger.Stop || d.Step != 13 {
					t.Fatalf("decided %+v", d)
				}
			}
			if when != "before" {
				o.leave("a", "b")
			}
			o.wait(time.Second, 12, 12)
			if d := o.last(); d.Kind != ledger.Stop || d.Step != 12 || d.Reason != "asked to" {
				t.Fatalf("workers gone %s: decided %+v", when, d)
			}
			o.is("stopping")
			o.wait(time.Minute, 12, 12) // the disk is slow
			if d := o.last(); d.Kind != ledger.Stop {
				t.Errorf("workers gone %s: decided %+v while the cut is written", when, d)
			}
			o.saved(12)
			o.is("stopped")
			o.join("c", 3)
			outs, err := o.c.RequestResume("", o.now)
			o.do(outs)
			if d := o.last(); err != nil || d.Kind != ledger.Begin || d.Step != 12 || d.Paused {
				t.Errorf("workers gone %s: resumed: %v, %+v", when, err, d)
			}
		}
	}
}

// Shards at different steps stop at the slowest one in a synchronous job, and at the fastest one in an asynchronous job.
func TestStopInMidStep(t *testing.T) {
	for who, want := range map[round.Who]ledger.Decision{round.Everybody: {Step: 12}, round.Each: {Step: 13}} {
		o := running(t, func(c *Config) { c.Closing.Who = who })
		o.saved(10)
		o.leave("a", "b")
		o.wait(longestGap, 12, 13)
		o.requestStop(true)
		o.wait(time.Minute, 12, 13) // The disk is slow.
		if d := o.last(); d.Kind != ledger.Stop || !d.InPlace || d.Step != want.Step || d.Skips != 0 {
			t.Fatalf("mode %d: decided %+v, want a stop in place at step %d", who, d, want.Step)
		}
		if s := o.c.Status(o.now); s.Unsaved != 3 {
			t.Errorf("mode %d: %d steps are unsaved, want 3", who, s.Unsaved)
		}
		o.saved(want.Step)
		o.is("stopped")
		if s := o.c.Status(o.now); s.Step != want.Step || s.Unsaved != 0 || s.Rollbacks != 0 || s.Skipped != 0 {
			t.Errorf("mode %d: status %+v", who, s)
		}
	}
}

// A stop waits for live workers as long as they make steps, and no longer.
func TestStopWhileWorkersHang(t *testing.T) {
	o := running(t, func(c *Config) { c.Closing.Who = round.Each })
	o.wait(longestGap, 12, 50)
	o.requestStop(true)
	wait := func(d time.Duration, slowest uint64) {
		for ; d > 0; d -= time.Second {
			o.beat("a", "b")
			o.wait(time.Second, slowest, 50)
		}
	}
	for step := range uint64(3) {
		if wait(stopPatience-2*time.Second, 13+step); o.last().InPlace {
			t.Fatalf("stopped in place although the ranks advance: %+v", o.last())
		}
	}
	if wait(5*time.Second, 15); !o.last().InPlace || o.last().Step != 50 {
		t.Errorf("decided %+v, want a stop in place at step 50", o.last())
	}
}

// A stopping job gives up its steps only on request. A resume waits for them.
func TestStopKeepsStepsUntilDiscarded(t *testing.T) {
	for _, discard := range []bool{false, true} {
		o := running(t, nil)
		o.saved(10)
		if o.do(o.c.RequestDiscard(o.now)); o.c.Ledger().Timeline != 1 {
			t.Fatal("a running job has discarded its steps")
		}
		o.leave("a", "b")
		o.requestStop(true)
		o.wait(time.Minute, 12, 12)
		want := ledger.Decision{Step: 12}
		if discard {
			want = ledger.Decision{Step: 10, Paused: true}
			o.do(o.c.RequestDiscard(o.now))
		} else {
			outs, err := o.c.RequestResume("", o.now)
			if o.do(outs); err != nil {
				t.Fatal(err)
			}
			o.wait(time.Second, 12, 12)
			o.saved(12)
		}
		if d := o.last(); d.Kind != ledger.Begin || d.Timeline != 2 || d.Step != want.Step || d.Paused != want.Paused || discard != strings.Contains(d.Reason, "steps up to 12") {
			t.Errorf("discard %v: decided %+v", discard, d)
		}
	}
}

// A halted job gets a new timeline when a server restarts, and stays halted.
func TestHaltedJobFollowsServers(t *testing.T) {
	o := running(t, nil)
	o.saved(10)
	o.fromShard(0, wire.Header{Kind: wire.Report, Code: wire.ErrHalted, Text: "not finite"}, nil)
	o.epochs[1]++
	o.ready()
	l := o.c.Ledger()
	if l.Timeline != 2 || l.Base.Step != 10 || l.Owner(1).Process != o.epochs[1] || !l.Halted || l.Reason != "not finite" || l.Rollbacks != 0 {
		t.Fatalf("after the restart: %+v", l)
	}
	outs, err := o.c.RequestResume("", o.now)
	if o.do(outs); err != nil {
		t.Fatal(err)
	}
	o.is("running")
}

// A job that waits for the worker of a rank stops in place too, although others live.
func TestStopWhileRankIsAbsent(t *testing.T) {
	o := running(t, func(c *Config) { c.OnLoss = job.Wait })
	o.report(7, 7)
	o.leave("b")
	o.requestStop(true)
	o.wait(time.Second, 7, 7)
	if d := o.last(); d.Kind != ledger.Stop || d.Step != 7 {
		t.Errorf("decided %+v", d)
	}
}

// A job that has not begun stops before its first step, and begins when it is resumed.
func TestStopBeforeTheStart(t *testing.T) {
	o := newOffice(t, nil)
	o.join("a", 1)
	o.requestStop(true)
	o.is("stopped")
	o.ready()
	o.join("b", 2)
	o.tick(2 * time.Minute)
	if d := o.last(); len(o.decided) != 1 || d.Kind != ledger.Stop || d.Step != 0 {
		t.Fatalf("decided %+v", d)
	}
	outs, err := o.c.RequestResume("", o.now)
	o.do(outs)
	o.beat("a", "b")
	o.ready()
	if d := o.last(); err != nil || d.Kind != ledger.Begin || d.Paused {
		t.Errorf("resumed: %v, decided %+v", err, d)
	}
	o.is("running")
}

// A worker that comes back lets the job go on to where it was to stop: what shards
// promised meanwhile is taken back.
func TestWorkerBackDuringStop(t *testing.T) {
	o := running(t, nil)
	o.report(12, 12)
	o.requestStop(true)
	o.held(12)
	o.leave("a", "b")
	o.tick(0)
	if hs := o.said(ToShard, wire.Hold); len(hs) != 2 || hs[0].Step != 12 {
		t.Fatalf("asked to hold %+v, want step 12", hs)
	}
	o.join("c", 3)
	o.tick(longestGap)
	if hs := o.said(ToShard, wire.Hold); len(hs) != 2 || hs[0].Step != protocol.Latest {
		t.Errorf("asked to hold %+v, want that the promise is taken back", hs)
	}
	if l := o.c.Ledger(); l.StopAt != 13 {
		t.Errorf("stops at %d", l.StopAt)
	}
}

// A coordinator that finds promises made to one before it may not take them back at once:
// the stop they were made for may yet be decided. It decides something in its place.
func TestFence(t *testing.T) {
	o := running(t, nil)
	o.said(ToShard, wire.Hold)
	o.auto = false
	o.fromShard(0, wire.Header{Kind: wire.Held, Seq: 9, Step: 20}, nil)
	o.tick(time.Second)
	if hs := o.said(ToShard, wire.Hold); len(hs) != 0 {
		t.Errorf("asked to hold %+v before anything is decided", hs)
	}
	if d := o.pending; d == nil || d.Kind != ledger.View || names(d.Ranks) != names(o.c.led.Ranks) {
		t.Fatalf("proposed %+v, want the same view again", d)
	}
	// The stop was faster.
	theirs := &ledger.Decision{N: o.pending.N, Kind: ledger.Stop, Timeline: 1, Step: 20, Reason: "theirs", Nonce: 99}
	o.answer(theirs)
	o.tick(time.Second)
	o.is("stopping")
	if hs := o.said(ToShard, wire.Hold); len(hs) == 0 || hs[0].Seq != 11 || hs[0].Step != protocol.Latest || hs[0].Known != theirs.N {
		t.Errorf("asked to hold %+v", hs)
	}
}

// While a fence keeps the coordinator from asking, answers to an older question may come. A promise
// for a later step, or for none, does not hold a shard at the step of this stop.
func TestStopNeedsPromisesForItsStep(t *testing.T) {
	o := running(t, nil)
	o.report(12, 12)
	o.said(ToShard, wire.Hold)
	o.auto = false
	o.fromShard(0, wire.Header{Kind: wire.Held, Seq: 9, Step: 20}, nil)
	o.requestStop(true)
	o.fromShard(1, wire.Header{Kind: wire.Held, Seq: 10, Step: protocol.Latest, Free: 12}, nil)
	o.tick(longestGap)
	o.auto = true
	o.answer(o.pending)
	o.tick(longestGap)
	for _, h := range o.said(ToShard, wire.Hold) {
		if h.Shard != 1 {
			o.fromShard(int(h.Shard), wire.Header{Kind: wire.Held, Seq: h.Seq, Step: h.Step, Free: 12}, nil)
		}
	}
	if o.tick(longestGap); o.c.Ledger().Stopped {
		t.Fatalf("stops at step %d, which shard 1 has not promised", o.c.Ledger().StopAt)
	}
	if o.wait(time.Second, 12, 12); !o.c.Ledger().Stopped {
		t.Error("does not stop when all have promised")
	}
}

package coord

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

const slowStep = 25 * time.Second

// returned returns a job at step 3 whose second server was replaced and has returned, and the heartbeats of both servers.
func returned(t *testing.T) (*office, []roster.Beat) {
	t.Helper()
	o := running(t, func(c *Config) { c.Replace = 10 * time.Second })
	o.serve(12*time.Second, beat1)
	o.placed("ps-1 ps-1", "")
	o.epochs[1] = o.epochs[0]
	o.report(3, 3)
	both := []roster.Beat{beat1, restarted2}
	o.serve(time.Second, both...)
	return o, both
}

// askToSpread repeats the request of a launcher every second for the given time.
func (o *office) askToSpread(d time.Duration, beats ...roster.Beat) {
	o.t.Helper()
	for end := o.now + d; o.now < end; o.serve(time.Second, beats...) {
		outs, _, err := o.c.RequestRebalanceAfterStep(o.now)
		if o.do(outs); err != nil {
			o.t.Fatal(err)
		}
	}
}

// promise lets the shards, which are at step 3, promise the requested stop.
func (o *office) promise() {
	o.t.Helper()
	for k := range o.c.shards.all {
		o.fromPrimary(k, wire.Header{Kind: wire.Held, Step: o.c.stop.hold.step, Seq: o.c.stop.hold.n, Free: 3, Lo: 3})
	}
}

// awaitsStep fails unless the job has decided to move before the given step, and still waits for its workers.
func (o *office) awaitsStep(step uint64) {
	o.t.Helper()
	if l := o.c.Ledger(); !l.Moving || l.StopAt != step || o.c.stop.givenUp {
		o.t.Fatalf("want a move that waits for step %d; it has given up: %t; the last decision is %+v", step, o.c.stop.givenUp, o.last())
	}
}

func TestReturnWaitsForALongStep(t *testing.T) {
	o, both := returned(t)
	o.askToSpread(time.Second, both...)
	o.promise()
	o.askToSpread(slowStep, both...)
	o.awaitsStep(4)

	// The decisions tell the next coordinator that the move can wait.
	workers := o.c.workers.order
	o.restart()
	for _, w := range workers {
		o.c.workers.enter(w)
	}
	o.askToSpread(time.Hour, both...)
	o.awaitsStep(4)

	o.saved(4)
	o.serve(time.Second, both...)
	if d := o.last(); d.Kind != ledger.Begin || d.Step != 4 || !d.Has("ps-2") {
		t.Errorf("want a timeline from step 4 on both servers, got %+v", d)
	}
}

// The shards' reports are late, so the workers may have begun the step that the coordinator takes for the next one.
func TestReturnSparesAStepThatHasJustBegun(t *testing.T) {
	o, both := returned(t)
	o.askToSpread(time.Second, both...)
	for range 2 {
		for k := range o.c.shards.all {
			o.fromPrimary(k, wire.Header{Kind: wire.Held, Step: o.c.stop.hold.step, Seq: o.c.stop.hold.n, Free: 4, Lo: 4})
		}
		o.serve(time.Second, both...)
	}
	o.awaitsStep(5)
}

func TestRebalanceOfAnOperatorDoesNotWait(t *testing.T) {
	for _, behindReturn := range []bool{false, true} {
		o, both := returned(t)
		if behindReturn {
			o.askToSpread(time.Second, both...)
		}
		outs, _, _ := o.c.RequestRebalance(o.now)
		o.do(outs)
		o.promise()
		o.askToSpread(stopPatience-time.Second, both...)
		o.awaitsStep(4)
		if o.askToSpread(2*time.Second, both...); !o.c.stop.givenUp {
			t.Errorf("behind a return: %t; the job still waits for its step", behindReturn)
		}
	}
}

func TestReturnDoesNotHastenAMoveThatOnlySaves(t *testing.T) {
	o, both := returned(t)
	o.c.stop.requestToSave(o.now)
	o.serve(time.Second, both...)
	o.promise()
	o.askToSpread(slowStep, both...)
	o.awaitsStep(4)
}

func TestRepairWaitsForALongStep(t *testing.T) {
	o := replicated(t, nil)
	o.report(3, 3)
	o.serve(time.Second, beat1, restarted2)
	o.promise()
	o.askToSpread(slowStep, beat1, restarted2)
	o.awaitsStep(4)
	if o.serve(repairPatience, beat1, restarted2); !o.c.stop.givenUp {
		t.Error("a worker that hangs keeps the shards without backups")
	}
}

// withoutWorker returns a job like [returned] that lacks its third worker, and has been asked to spread its shards.
func withoutWorker(t *testing.T) (*office, []roster.Beat) {
	t.Helper()
	o, both := returned(t)
	o.c.cfg.Workers = 3
	if o.askToSpread(10*time.Second, both...); o.c.stop.underway() {
		t.Fatal("the job moves before the machine's worker has joined")
	}
	return o, both
}

func TestReturningWorkerGetsRanksBetweenSteps(t *testing.T) {
	o, both := withoutWorker(t)
	o.join("c", 3)
	o.askToSpread(time.Second, both...)
	o.promise()
	for range 25 {
		o.beat("c")
		o.askToSpread(time.Second, both...)
	}
	if o.awaitsStep(4); o.c.holds("c") {
		t.Fatal("the worker has taken a rank in the middle of a step")
	}
	if o.saved(4); !o.c.led.Has("ps-2") || !o.c.holds("c") {
		t.Errorf("after the step, the shards are on %v, and the ranks with %s", o.c.led.Nodes(), names(o.c.led.Ranks))
	}
}

func TestRanksOfALostWorkerDoNotWaitForAMove(t *testing.T) {
	o, both := withoutWorker(t)
	o.join("c", 3)
	o.askToSpread(time.Second, both...)
	if o.leave("b"); o.c.holds("b") || !o.c.holds("c") {
		t.Errorf("the ranks are with %s", names(o.c.led.Ranks))
	}
}

func TestMoveAndRanksWaitForEachOtherWithinLimits(t *testing.T) {
	o, both := withoutWorker(t)
	if o.askToSpread(spreadPatience, both...); !o.c.stop.underway() {
		t.Error("the move still waits for a worker")
	}
	o, both = withoutWorker(t)
	o.join("c", 3)
	for range spreadValidFor / time.Second {
		o.beat("c")
		o.serve(time.Second, both...)
	}
	if !o.c.holds("c") {
		t.Error("the worker still waits for a move that nobody asks for")
	}
}

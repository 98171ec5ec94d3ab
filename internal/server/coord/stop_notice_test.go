package coord

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
)

func exiting(s ledger.Server, notice time.Duration) roster.Beat {
	return roster.Beat{Server: s, Flags: roster.Leaving | roster.Exits, Notice: notice}
}

func TestExitWithReplicasIsAFailover(t *testing.T) {
	o := replicated(t, nil)
	o.serve(longestGap, beat1, exiting(ps2, 0))
	o.placed("ps-1 ps-1", "")
	o.happened(watch.FailedOver, "ps-2 announced its exit; ps-1 took over shard 1")
	if o.serve(time.Minute, beat1, exiting(ps2, 0)); o.c.stop.underway() {
		t.Errorf("the job stops, because %s", o.c.stop.why)
	}
}

func TestExitIsAMoveIfTheOtherReplicaLeavesToo(t *testing.T) {
	o := replicated(t, nil)
	o.serve(time.Second, beat3, roster.Beat{Server: ps1, Flags: roster.Leaving}, exiting(ps2, 0))
	if o.placed("ps-1 ps-2", "ps-2 ps-1"); !o.c.stop.moving() {
		t.Error("the job does not move")
	}
}

// noticed returns a job that has just begun step 3 when ps-2 gets a notice. Its steps take 12 s.
func noticed(t *testing.T, notice time.Duration) *office {
	t.Helper()
	o := running(t, nil)
	o.report(2, 2)
	o.serve(12*time.Second, beat1, beat2)
	o.report(3, 3)
	o.serve(longestGap, beat1, exiting(ps2, notice))
	return o
}

func TestMoveWaitsForTheStepAsFarAsTheNoticeAllows(t *testing.T) {
	for name, c := range map[string]struct{ notice, saveTime, waits time.Duration }{
		"the step hangs":      {25 * time.Second, time.Second, 20 * time.Second},
		"the notice is short": {15 * time.Second, time.Second, 0},
		"the move is long":    {25 * time.Second, 6 * time.Second, 0},
	} {
		o := noticed(t, c.notice)
		o.c.stop.noteSaveTime(c.saveTime)
		o.promise()
		o.awaitsStep(4)
		began := o.now
		for !o.c.stop.givenUp && o.now-began < c.notice {
			o.serve(longestGap, beat1, exiting(ps2, c.notice-(o.now-began)))
		}
		if waited := (o.now - began).Truncate(time.Second); waited != c.waits {
			t.Errorf("%s: the move waits for %v, want %v", name, waited, c.waits)
		}
	}
}

func TestShortestNoticeCounts(t *testing.T) {
	for _, notices := range [][2]time.Duration{{time.Hour, 5 * time.Second}, {5 * time.Second, time.Hour}, {0, time.Hour}} {
		o := running(t, nil)
		o.serve(longestGap, beat3, exiting(ps1, notices[0]), exiting(ps2, notices[1]))
		if got := o.c.stop.notice(o.now); got != min(notices[0], notices[1]) {
			t.Errorf("with the notices %v, the move counts on %v", notices, got)
		}
	}
}

// The workers may have begun the next step before the shards are asked to hold it.
func TestLongNoticeAlsoFinishesAStepThatHasJustBegun(t *testing.T) {
	for notice, want := range map[time.Duration]uint64{20 * time.Second: 4, time.Minute: 5} {
		o := noticed(t, notice)
		o.fromPrimary(0, wire.Header{Kind: wire.Held, Step: 4, Seq: o.c.stop.hold.n, Free: 4, Lo: 4})
		if o.c.stop.at != want {
			t.Errorf("with a notice of %v, the job stops at step %d, want %d", notice, o.c.stop.at, want)
		}
	}
}

func TestSuccessorOfALeavingCoordinatorMovesRanksAtOnce(t *testing.T) {
	o := replicated(t, func(c *Config) { c.Node = "ps-2" })
	a, b := o.beatThrough("a", wire.Uplink{}), o.beatThrough("b", wire.Uplink{})
	o.c.cfg.Node, o.c.cfg.Leader = "ps-1", "ps-2"
	o.restart()
	former := exiting(ps2, 0)
	o.hear(former.Encode("job"))
	a()
	b()
	o.leave("b")
	if got := o.timeUntilRanksLeave(a); got != 0 {
		t.Errorf("the ranks move after %v", got)
	}
}

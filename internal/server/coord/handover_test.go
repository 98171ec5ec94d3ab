package coord

import (
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/server/roster"
)

// handoverOffice is a job on two servers that can hand over.
type handoverOffice struct {
	*office
	beats []roster.Beat
}

// exposed returns a job at step 5 whose shards have lost their replicas on ps-2, which has restarted. A replica takes
// 1 GB, and so does its copy.
func exposed(t *testing.T, memory int64) *handoverOffice {
	o := &handoverOffice{beats: []roster.Beat{beat1, restarted2}}
	o.office = replicated(t, func(c *Config) {
		c.HandsOver, c.Steps, c.CutEvery = true, 1000, 0
		c.Takes = func(held, _ int) int64 { return int64(held) * 1e9 }
	})
	for i := range o.beats {
		o.beats[i].Memory = memory
	}
	o.pass(250 * time.Millisecond)
	o.reach(5)
	o.pass(250 * time.Millisecond)
	return o
}

func (o *handoverOffice) pass(d time.Duration) { o.serve(d, o.beats...) }

func (o *handoverOffice) reach(step uint64) {
	for k := range 2 {
		o.fromPrimary(k, wire.Header{Kind: wire.Report, View: o.c.led.View, Lo: step, Hi: step})
	}
}

// standAtBarrier lets the shards reach the step of their promise.
func (o *handoverOffice) standAtBarrier() {
	hold := o.c.stop.hold
	o.reach(hold.step)
	for k := range 2 {
		h := wire.Header{Kind: wire.Held, Seq: hold.n, Step: hold.step, Lo: hold.step, Free: hold.step}
		wire.Standstill{Reached: true, Bytes: 1e9}.Put(&h)
		o.fromPrimary(k, h)
	}
}

func TestHandoverInStatus(t *testing.T) {
	o := exposed(t, 0)
	o.standAtBarrier()
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	o.beats[0].Handover.Decision = o.c.led.N
	o.pass(2 * time.Second)
	o.status("the handover of shards 0, 1 from ps-1 to ps-2")
	if s := o.c.Status(o.now); s.Failovers != 1 || s.Handovers != 1 || s.Moving != "" || len(s.WithoutBackup) != 2 || s.Step != 7 {
		t.Errorf("while the copies travel: %+v", s)
	}
	o.reach(7)
	if s := o.c.Status(o.now); s.WithoutBackup != nil || s.Timeline != 1 || !o.last().IsHandover() {
		t.Errorf("afterwards: %+v, with the decision %+v", s, o.last())
	}
}

// A new coordinator knows only from heartbeats which replicas have their state.
func TestOnlyLoadedReplicasArePromoted(t *testing.T) {
	for lacking, want := range map[string]string{"": "ps-2 ps-2", "\x01": "ps-1 ps-2"} {
		o := exposed(t, 0)
		o.standAtBarrier()
		o.beats = o.beats[1:]
		o.beats[0].Handover = wire.HandoverProgress{Decision: o.c.led.N, Lacking: lacking}
		o.restart()
		o.join("a", 1)
		o.join("b", 2)
		if o.pass(5 * time.Second); strings.Join(o.c.led.Nodes(), " ") != want {
			t.Errorf("if ps-2 lacks %q, the primaries are on %v", lacking, o.c.led.Nodes())
		}
		if o.pass(10 * time.Second); int(o.c.led.Rollbacks) != len(lacking) {
			t.Errorf("if ps-2 lacks %q, the job rolls back %d times", lacking, o.c.led.Rollbacks)
		}
	}
}

func TestNewCoordinatorShowsTheStepOfTheSurvivors(t *testing.T) {
	o := exposed(t, 0)
	o.restart()
	o.fromPrimary(0, wire.Header{Kind: wire.Report, View: o.c.led.View, Lo: 5, Hi: 5})
	if s := o.c.Status(o.now); s.Step != 5 {
		t.Errorf("before shard 1 has reported, the status has step %d", s.Step)
	}
}

func TestCopiesNeedRoom(t *testing.T) {
	o := exposed(t, 3e9)
	o.standAtBarrier()
	o.placed("ps-1 ps-1", "ps-2")
	o.reach(7)
	o.reach(8)
	o.pass(250 * time.Millisecond)
	o.standAtBarrier()
	o.placed("ps-1 ps-2", "ps-2 ps-1")

	o = exposed(t, 2e9)
	o.standAtBarrier()
	if o.pass(250 * time.Millisecond); o.c.led.Handovers != 0 || o.c.stop.currentKind() != stopToRepair {
		t.Errorf("without room for any copy: %+v", o.c.Status(o.now))
	}
}

func TestLateHandoverBecomesAMove(t *testing.T) {
	o := exposed(t, 0)
	if o.pass(59 * time.Second); o.c.stop.moving() {
		t.Error("the job moves within a minute")
	}
	if o.pass(2 * time.Second); o.c.stop.currentKind() != stopToRepair {
		t.Errorf("after a minute: %+v", o.c.Status(o.now))
	}
}

func TestFurtherWorkerGetsRanksBetweenSteps(t *testing.T) {
	o := exposed(t, 0)
	o.standAtBarrier()
	o.reach(7)
	o.pass(8 * time.Second)
	o.reach(8)
	o.pass(time.Second)
	o.join("c", 3)
	o.pass(time.Second)
	announced := uint64(0)
	for _, x := range o.outs {
		if x.Kind == ToAll {
			announced = wire.ReassignmentOf(&x.H).Step
		}
	}
	if o.c.holds("c") || announced != 9 {
		t.Errorf("in the middle of step 8, the ranks are %v, and a change is announced for step %d", o.c.led.Ranks, announced)
	}
	if o.reach(9); !o.c.holds("c") {
		t.Errorf("before step 9, the ranks are %v", o.c.led.Ranks)
	}
}

// A new replica would not tell the coordinator of its predecessor's file.
func TestHandoverWaitsForReportsOfACheckpoint(t *testing.T) {
	o := exposed(t, 0)
	o.c.cfg.CutEvery = 6
	o.standAtBarrier()
	o.placed("ps-1 ps-1", "")
	for k := range 2 {
		o.fromPrimary(k, wire.Header{Kind: wire.Saved, Step: 6})
	}
	o.placed("ps-1 ps-2", "ps-2 ps-1")
}

// The new primary of shard 1 lacks the file that its predecessor has written.
func TestCheckpointIsRecordedAfterAHandover(t *testing.T) {
	o := exposed(t, 0)
	o.c.cfg.CutEvery = 4
	for k := range 2 {
		o.fromPrimary(k, wire.Header{Kind: wire.Saved, Step: 4})
	}
	o.standAtBarrier()
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	o.beats[0].Files = files(4, 0, 1)
	o.reach(o.c.led.LastHandover.Step)
	o.pass(copyPatience + time.Second)
	if got := o.c.led.SavedSteps(); got != 4 {
		t.Errorf("the latest checkpoint is at step %d, want 4", got)
	}
}

func TestBarrierOvertakesAFastJob(t *testing.T) {
	o := exposed(t, 0)
	o.fromPrimary(0, wire.Header{Kind: wire.Held, Seq: o.c.stop.hold.n, Step: 7, Lo: 20, Free: 20})
	if o.pass(250 * time.Millisecond); o.c.stop.hold.step != 21 {
		t.Errorf("the shards are asked to wait before step %d", o.c.stop.hold.step)
	}
}

// A rank's new worker may still need the previous step, which a copy lacks.
func TestNewRanksPostponeAHandover(t *testing.T) {
	o := exposed(t, 0)
	o.join("c", 3)
	o.pass(250 * time.Millisecond)
	o.reach(6)
	o.pass(250 * time.Millisecond)
	if o.standAtBarrier(); o.c.led.LastHandover.Step != 8 {
		t.Errorf("the ranks moved in step 6, and the handover is %+v", o.c.led.LastHandover)
	}
}

package coord

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

var (
	beat1, beat2, beat3 = roster.Beat{Server: ps1}, roster.Beat{Server: ps2}, roster.Beat{Server: ps3}
	restarted2          = roster.Beat{Server: ledger.Server{Node: "ps-2", Process: 20}}
)

// replicated is a running job whose shards 0 and 1 have their primaries on ps-1 and ps-2, and their backups on the other.
func replicated(t *testing.T, change func(*Config)) *office {
	t.Helper()
	o := newOffice(t, func(c *Config) {
		if c.Backups, c.Failover, c.Replace, c.Copies = true, time.Second, 10*time.Second, true; change != nil {
			change(c)
		}
	})
	o.tick(0)
	o.join("a", 1)
	o.join("b", 2)
	o.serve(5*time.Second, beat1, beat2)
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	o.outs = nil
	return o
}

func (o *office) placed(primaries, backups string) {
	o.t.Helper()
	if p, b := strings.Join(o.c.led.Nodes(), " "), strings.TrimSpace(strings.Join(o.c.led.BackupNodes(), " ")); p != primaries || b != backups {
		o.t.Fatalf("primaries on %q and backups on %q, want %q and %q", p, b, primaries, backups)
	}
}

// fromPrimary sends a message of the shard's current owner, without a heartbeat of its server.
func (o *office) fromPrimary(k int, h wire.Header) {
	o.t.Helper()
	h.Shard, h.Epoch, h.Timeline = uint32(k), o.c.led.Epochs[k], o.c.led.Timeline
	o.hear(h, nil)
}

// reachStop lets the shards promise the requested stop, and save its checkpoint on the given servers.
func (o *office) reachStop(on ...roster.Beat) {
	o.t.Helper()
	step := o.c.stop.hold.step
	for _, kind := range []wire.Kind{wire.Held, wire.Saved} {
		for k := range o.c.shards.all {
			o.fromPrimary(k, wire.Header{Kind: kind, Step: step, Seq: o.c.stop.hold.n})
		}
	}
	for i := range on {
		on[i].Files = files(step, 0, 1)
	}
	o.serve(time.Second, on...)
}

func (o *office) happened(kind watch.EventKind, text string) {
	o.t.Helper()
	var all []string
	for _, x := range o.outs {
		if x.Kind == NoteEvent && x.Event.Kind == kind {
			all = append(all, x.Event.Text)
		}
	}
	if !strings.Contains(strings.Join(all, "\n"), text) {
		o.t.Errorf("the events of kind %s are %q, want %q", kind, all, text)
	}
}

func TestFailoverAndRepair(t *testing.T) {
	o := replicated(t, nil)
	o.serve(750*time.Millisecond, beat1)
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	o.serve(250*time.Millisecond, beat1)
	o.placed("ps-1 ps-1", "")
	o.happened(watch.FailedOver, "ps-2 was silent for 1.3s; ps-1 took over shard 1; no step is repeated")
	o.serve(250*time.Millisecond, beat1)
	o.fromPrimary(1, wire.Header{Kind: wire.Report})
	s := o.c.Status(o.now)
	if f := s.LastFailover; s.Failovers != 1 || s.Timeline != 1 || f.Node != "ps-2" || f.Cause != "silent" || f.Seconds != 1.5 || s.Shards[1].Epoch != s.Decisions ||
		!slices.Equal(s.WithoutBackup, []int{0, 1}) || !strings.Contains(s.NoBackup, "when ps-2 is back") || s.WaitingFor != nil {
		t.Errorf("%+v, %+v", s, f)
	}
	if o.serve(time.Minute, beat1); o.c.stop.moving() || o.c.Status(o.now).NoBackup != "no second server is available" {
		t.Errorf("with one server: %+v", o.c.Status(o.now))
	}
	o.serve(time.Second, beat1, restarted2)
	o.reachStop(beat1, restarted2)
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	if s := o.c.Status(o.now); s.Rollbacks != 0 || s.Timeline != 2 || s.Shards[0].Backup != "ps-2" || s.WithoutBackup != nil || s.Shards[0].Epoch != s.Decisions {
		t.Errorf("after the repair: %+v", s)
	}
}

func TestRepairWaitsForTheFailedServer(t *testing.T) {
	o := replicated(t, nil)
	if o.serve(9*time.Second, beat1, beat3); o.c.stop.moving() {
		t.Fatal("the repair began before timeouts.replace")
	}
	o.serve(2*time.Second, beat1, beat3)
	o.reachStop(beat1, beat3)
	o.placed("ps-1 ps-3", "ps-3 ps-1")
}

func TestNewProcessCausesFailover(t *testing.T) {
	o := replicated(t, nil)
	o.hear(restarted2.Encode("job"))
	o.placed("ps-1 ps-1", "")
	if f := o.c.led.LastFailover; f.Cause != ledger.Restarted || f.Millis != 250 {
		t.Errorf("%+v", f)
	}
}

// A new coordinator counts the time in which its server did not hear the previous one.
func TestFailoverOfTheCoordinatorsServer(t *testing.T) {
	o := replicated(t, func(c *Config) { c.Node = "ps-2" })
	o.c.cfg.Node, o.c.cfg.Leader, o.c.cfg.Silent = "ps-1", "ps-2", 1100*time.Millisecond
	o.restart()
	o.hear(beat1.Encode("job"))
	o.placed("ps-1 ps-1", "")
}

// If a primary restarts while its backup is silent, the job waits for the backup, and rolls back only when that is lost.
func TestSilentBackupIsAwaited(t *testing.T) {
	for _, returns := range []bool{true, false} {
		o := replicated(t, nil)
		o.tick(750 * time.Millisecond)
		if o.serve(8*time.Second, restarted2); o.c.led.Failovers > 0 || o.c.led.Timeline > 1 {
			t.Fatalf("decided %+v", o.last())
		}
		if returns {
			o.hear(beat1.Encode("job"))
			o.placed("ps-1 ps-1", "")
			continue
		}
		o.serve(3*time.Second, restarted2)
		o.placed("ps-2 ps-2", "")
		o.happened(watch.Rollback, "a shard lost its primary and its backup: back to the start")
	}
}

// An amendment restarts the servers of a stopped job one after the other, which is no failover.
func TestStoppedJobNeedsNoBackups(t *testing.T) {
	o := replicated(t, nil)
	outs, _ := o.c.RequestStop("asked to", o.now)
	o.do(outs)
	o.reachStop(beat1, beat2)
	o.serve(time.Second, beat1, restarted2)
	o.placed("ps-1 ps-2", "")
	if s := o.c.Status(o.now); s.State != watch.Stopped || s.Failovers+s.Rollbacks > 0 || s.WithoutBackup != nil {
		t.Errorf("%+v", s)
	}
}

func TestStatusBeforeAFailover(t *testing.T) {
	o := replicated(t, func(c *Config) { c.Failover = 30 * time.Second })
	o.serve(20*time.Second, beat1)
	if w := o.c.Status(o.now).WaitingFor; w.String() != "ps-2" || !strings.Contains(w.Hint, "After 30 s of silence its backups take over") {
		t.Errorf("%+v", w)
	}
}

func TestStalledBackup(t *testing.T) {
	o := replicated(t, nil)
	lag := func(d time.Duration, progress uint64) {
		for end, acked := o.now+d, uint64(0); o.now < end; acked += progress {
			o.serve(500*time.Millisecond, beat1, beat2)
			o.fromPrimary(0, wire.Header{Kind: wire.Unacked, Seq: acked, Nanos: uint64(3 * time.Second)})
		}
	}
	lag(time.Minute, 1)
	o.status("the backup of shard 0 on ps-2")
	lag(9*time.Second, 0)
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	lag(2*time.Second, 0)
	o.placed("ps-1 ps-2", "ps-1")
	if o.serve(8*time.Second, beat1, beat2); o.c.stop.moving() || o.c.led.LastFailover.Cause != ledger.Stalled {
		t.Errorf("%+v", o.c.Status(o.now))
	}
	if o.serve(2*time.Second, beat1, beat2); o.c.stop.currentKind() != stopToRepair {
		t.Errorf("no repair: %+v", o.c.Status(o.now))
	}
}

func TestBackupsNeedRoom(t *testing.T) {
	o := replicated(t, func(c *Config) { c.Takes = func(held, _ int) int64 { return int64(held) * 2e9 } })
	small := restarted2
	small.Memory = 3e9
	o.serve(time.Second, beat1, small)
	o.reachStop(beat1, small)
	o.placed("ps-1 ps-2", "ps-1")
	o.serve(time.Minute, beat1, small)
	if s := o.c.Status(o.now); s.Timeline != 2 || s.Moving != "" || !slices.Equal(s.WithoutBackup, []int{0}) || !strings.Contains(s.NoBackup, "no memory left") {
		t.Errorf("%+v", s)
	}
}

// The first shards of a job with the rule external keep the optimizer's state, and stream it to their backups.
func TestBackupsOfAnOptimizersStateAreSpread(t *testing.T) {
	s := job.Default()
	s.Data = job.Data{Name: "none"}
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{1 << 16}}}}
	s.Ranks, s.Workers, s.Shards, s.Replicas, s.RankState = 4, 2, 12, 2, true
	s.Optimizer.Rule, s.Optimizer.Hyper = optim.External, nil
	for i := range 20 {
		s.Name = fmt.Sprint("job-", i)
		p, err := plan.Compile(job.NewRecord(s, s.Model.Tensors))
		if err != nil {
			t.Fatal(err)
		}
		o := newOffice(t, func(c *Config) { *c = ConfigOf(p.Plan()) })
		for _, b := range []roster.Beat{beat1, beat2, beat3, {Server: ledger.Server{Node: "ps-4", Process: 4}}} {
			o.hear(b.Encode(s.Name))
		}
		owners, err := o.c.placement.fitShards(s.Shards, ledger.CheckpointID{}, o.now)
		if err != nil {
			t.Fatal(err)
		}
		backups := o.c.placement.fitBackups(owners, ledger.CheckpointID{}, o.now)[:s.Ranks]
		if slices.Sort(backups); strings.Join(backups, " ") != "ps-1 ps-2 ps-3 ps-4" {
			t.Errorf("%s has the backups of its states on %v", s.Name, backups)
		}
	}
}

// A repair that loses its workers waits for them, although another move would roll back to stop.
func TestRepairNeverRollsBack(t *testing.T) {
	o := replicated(t, nil)
	o.serve(time.Second, beat1, restarted2)
	o.fromPrimary(0, wire.Header{Kind: wire.Report, Lo: 3, Hi: 4})
	for range 240 {
		o.hear(beat1.Encode("job"))
		o.hear(restarted2.Encode("job"))
		o.tick(longestGap)
	}
	if o.c.stop.currentKind() != stopToRepair || o.c.led.Timeline != 1 {
		t.Errorf("%+v", o.last())
	}
}

func TestRepairKeepsResiduals(t *testing.T) {
	o := replicated(t, func(c *Config) { c.Push, c.CutEvery, c.Closing.Who = wire.TopK, 3, round.Decided })
	o.serve(time.Second, beat1, restarted2)
	for step := range uint64(3) {
		if s := o.c.Status(o.now); s.Moving != "" || !strings.Contains(s.NoBackup, "next regular checkpoint") {
			t.Fatalf("at step %d: %+v", step, s)
		}
		for i := range 2 * o.c.cfg.Ranks {
			m, _ := o.c.led.Member(i / 2)
			o.fromPrimary(i%2, wire.Header{Kind: wire.Staged, Step: step, Rank: uint32(i / 2), Worker: m.Worker, Incarnation: m.Incarnation, View: o.c.led.View})
		}
	}
	if o.c.stop.currentKind() != stopToRepair || o.c.stop.at != 3 {
		t.Errorf("after step %d: %+v", o.c.led.Next, o.c.stop)
	}
}

func TestFullDiskOfABackup(t *testing.T) {
	o := replicated(t, nil)
	o.fromPrimary(0, wire.Header{Kind: wire.Report, Text: "is full", RetryMillis: 1})
	o.status("a disk of shard 0 (primary on ps-1, backup on ps-2) is full")
}

package coord

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/table"
	"tributary/internal/server/roster"
)

// decline acts as if the shards had declined every step that was named for the checkpoint that is due.
func (o *office) decline(beats ...roster.Beat) {
	o.c.timed.misses = mostMisses
	o.serve(longestGap, beats...)
}

func TestCheckpointAfterMovesIfShardsDecline(t *testing.T) {
	o := running(t, func(c *Config) { c.SaveAfter = time.Minute })
	beats := []roster.Beat{{Server: ps1}, {Server: ps2}}
	for k := range o.c.shards.all {
		o.c.shards.all[k].lo, o.c.shards.all[k].hi = 3, 3
	}
	if o.serve(50*time.Second, beats...); o.c.stop.underway() {
		t.Fatal("the job stops too early")
	}
	o.serve(11*time.Second, beats...)
	o.decline(beats...)
	o.held(3)
	if o.serve(time.Minute, beats...); !o.last().Move || o.last().Step != 4 || o.c.stop.givenUp {
		t.Fatalf("want a move that waits for step 4, got %+v", o.last())
	}
	o.saved(4)
	o.serve(2*time.Minute, beats...)
	if o.c.stop.underway() || o.c.led.Base.Step != 4 || o.c.led.Rollbacks+o.c.led.ShardMoves > 0 {
		t.Errorf("want a job that runs from step 4 on the same servers, got %+v", o.c.led)
	}
}

// A move that only saves waits for a hanging worker without a limit, but a request that waits for that move must not.
func TestRequestsDoNotWaitBehindAMoveThatOnlySaves(t *testing.T) {
	for name, command := range map[string]func(*office){
		"rebalance":   func(o *office) { o.c.RequestRebalance(o.now) },
		"shards":      func(o *office) { o.c.RequestShards(1, "", o.now) },
		"finish":      func(o *office) { o.c.RequestFinish(3, o.now) },
		"stop":        func(o *office) { o.requestStop(true) },
		"full tables": func(o *office) { o.fromShard(0, wire.Header{Kind: wire.Report, Lo: 3, Hi: 3, Free: 4}, nil) },
	} {
		o := running(t, func(c *Config) {
			c.SaveAfter = time.Minute
			c.SetTables([]table.Table{{Name: "user"}}, 1<<20)
		})
		beats := []roster.Beat{{Server: ps1}, {Server: ps2}}
		for k := range o.c.shards.all {
			o.c.shards.all[k].lo, o.c.shards.all[k].hi = 3, 3
		}
		o.serve(61*time.Second, beats...)
		o.decline(beats...)
		o.held(3)
		o.serve(time.Minute, beats...)
		if o.c.stop.currentKind() != stopToSave || o.c.stop.givenUp {
			t.Fatalf("want a move that waits for its step, got %+v", o.last())
		}
		command(o)
		o.serve(time.Second, beats...)
		if !o.c.stop.givenUp {
			t.Errorf("%s: the job does not stop in place", name)
		}
	}
}

// A worker that hangs delays new backups no longer behind a move that only saves than it does in a repair.
func TestRepairDoesNotWaitBehindAMoveThatOnlySaves(t *testing.T) {
	o := replicated(t, func(c *Config) { c.SaveAfter = time.Minute })
	o.report(3, 3)
	o.serve(61*time.Second, beat1, beat2)
	o.decline(beat1, beat2)
	o.held(3)
	o.serve(time.Minute, beat1)
	o.placed("ps-1 ps-1", "")
	if !o.c.led.Stopped || o.c.stop.currentKind() != stopToSave || o.c.stop.givenUp {
		t.Fatalf("want a move that waits for its step while no repair is possible, got %+v", o.c.stop)
	}
	o.serve(repairPatience, beat1, restarted2)
	if !o.c.stop.givenUp {
		t.Fatal("the job does not stop in place")
	}
	o.reachStop(beat1, restarted2)
	o.placed("ps-1 ps-2", "ps-2 ps-1")
	if o.c.led.Base.Step != 3 {
		t.Errorf("the job continues from step %d, want 3", o.c.led.Base.Step)
	}
}

func TestStandbyTakesShardsLast(t *testing.T) {
	o := running(t, func(c *Config) { c.Replace = 10 * time.Second })
	standby := roster.Beat{Server: ps3, Flags: roster.Standby}
	if o.serve(12*time.Second, roster.Beat{Server: ps1}, standby); o.c.led.Has("ps-2") || o.c.led.Has("ps-3") {
		t.Errorf("the shards are on %v, want only ps-1", o.c.led.Nodes())
	}
	if o.serve(12*time.Second, standby); !o.c.led.Has("ps-3") {
		t.Errorf("the shards are on %v, want ps-3", o.c.led.Nodes())
	}
}

package coord

import (
	"testing"
	"time"

	"tributary/cluster/roster"
)

func TestCheckpointAfterMovesOnOlderServers(t *testing.T) {
	o := running(t, func(c *Config) { c.SaveAfter = time.Minute })
	beats := []roster.Beat{{Server: ps1}, {Server: ps2}}
	for k := range o.c.shards.all {
		o.c.shards.all[k].lo, o.c.shards.all[k].hi = 3, 3
	}
	if o.serve(50*time.Second, beats...); o.c.stop.underway() {
		t.Fatal("the job stops too early")
	}
	o.serve(11*time.Second, beats...)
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

// A move that only saves waits for a hanging worker without a limit, but a command that waits for that move must not.
func TestCommandsDoNotWaitBehindAMoveThatOnlySaves(t *testing.T) {
	for name, command := range map[string]func(*office){
		"rebalance": func(o *office) { o.c.RequestRebalance(o.now) },
		"shards":    func(o *office) { o.c.RequestShards(1, "", o.now) },
	} {
		o := running(t, func(c *Config) { c.SaveAfter = time.Minute })
		beats := []roster.Beat{{Server: ps1}, {Server: ps2}}
		for k := range o.c.shards.all {
			o.c.shards.all[k].lo, o.c.shards.all[k].hi = 3, 3
		}
		o.serve(61*time.Second, beats...)
		o.held(3)
		o.serve(time.Minute, beats...)
		if !o.c.stop.onlySaves() || o.c.stop.givenUp {
			t.Fatalf("want a move that waits for its step, got %+v", o.last())
		}
		command(o)
		o.serve(time.Second, beats...)
		if !o.c.stop.givenUp {
			t.Errorf("%s: the job does not stop in place", name)
		}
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

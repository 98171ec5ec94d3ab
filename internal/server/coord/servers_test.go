package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/roster"
)

var (
	ps1 = ledger.Server{Node: "ps-1", Process: 10}
	ps2 = ledger.Server{Node: "ps-2", Process: 11}
	ps3 = ledger.Server{Node: "ps-3", Process: 12}
)

// serve lets time pass in which the workers and these servers are heard.
func (o *office) serve(d time.Duration, beats ...roster.Beat) {
	o.t.Helper()
	for end := o.now + d; o.now < end; o.tick(longestGap) {
		o.beat("a", "b")
		for _, b := range beats {
			o.hear(b.Encode("job"))
		}
	}
}

func files(step uint64, shards ...int) (fs roster.Files) {
	for _, k := range shards {
		fs = fs.With(roster.File{Part: ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: step}, Shard: k}})
	}
	return fs
}

func TestReplace(t *testing.T) {
	for replace, want := range map[time.Duration]string{0: "ps-2", 10 * time.Second: "ps-1"} {
		o := running(t, func(c *Config) { c.Replace = replace })
		o.c.Connected(false, o.now)
		o.tick(time.Minute) // without the broker nobody is silent
		o.c.Connected(true, o.now)
		o.serve(10*time.Second, roster.Beat{Server: ps1})
		o.status("ps-2")
		o.serve(time.Second, roster.Beat{Server: ps1})
		if got := o.c.placement.owner(1); got != want {
			t.Errorf("timeouts.replace %v: shard 1 is on %s", replace, got)
		}
	}
}

func TestNoRoom(t *testing.T) {
	o := running(t, nil)
	o.c.cfg.Replace, o.c.cfg.Takes = 3*time.Second, func(held, _ int) int64 { return int64(held) * 2e9 }
	small := roster.Beat{Server: ps1, Memory: 3e9}
	o.serve(5*time.Second, small)
	o.status("another server: 2 of its 2 shards take about 4.0 GB on a server, and ps-1 has 3.0 GB, room for 1")
	o.serve(time.Second, small, roster.Beat{Server: ps3})
	if got := o.c.led.Nodes(); !slices.Equal(got, []string{"ps-1", "ps-3"}) {
		t.Error(got)
	}
}

// A stopped job does not continue when it has enough servers again, so its status must not promise that.
func TestStoppedJobLacksAServer(t *testing.T) {
	for replace, want := range map[time.Duration]string{0: "The job had stopped before", 3 * time.Second: "needs one before it can resume"} {
		o := replicated(t, nil)
		outs, _ := o.c.RequestStop("asked to", o.now)
		o.do(outs)
		o.reachStop(beat1, beat2)
		o.c.cfg.Replace, o.c.cfg.Failover, o.c.cfg.Takes = replace, time.Minute, func(held, _ int) int64 { return int64(held) * 2e9 }
		small := beat1
		small.Memory = 3e9
		o.serve(20*time.Second, small)
		if w := o.c.Status(o.now).WaitingFor; w == nil || !strings.Contains(w.Hint, want) {
			t.Errorf("timeouts.replace %v: %#v", replace, w)
		}
	}
}

// A checkpoint waits for its copies as long as they are being made, and ten seconds more.
func TestSecondCopy(t *testing.T) {
	o := running(t, func(c *Config) { c.Copies = true })
	o.saved(10)
	both := roster.Beat{Server: ps1, Files: files(10, 0, 1)}
	full := roster.Beat{Server: ps2, Files: files(10, 1), Trouble: "disk full"}
	o.serve(time.Minute, both, roster.Beat{Server: ps2, Files: files(10, 1), Flags: roster.Copying})
	if o.serve(9*time.Second, both, full); o.last().Kind == ledger.Checkpoint {
		t.Fatal("recorded too early")
	}
	o.serve(2*time.Second, both, full)
	if s := o.c.Status(o.now); !o.last().Single || s.Checkpoint != 10 || !strings.Contains(s.Verdict().Text, "one copy: ps-2 cannot store a copy: disk full") {
		t.Errorf("%+v: %+v", o.last(), s.Verdict())
	}
	o.serve(time.Second, both, roster.Beat{Server: ps2, Files: both.Files})
	if s := o.c.Status(o.now); s.OneCopy != "" || len(s.Shards[0].Holders) != 2 {
		t.Errorf("%+v", s)
	}
}

// An unfit server takes no copies, so a checkpoint does not wait for it. The status names that server.
func TestNoCopyOnAnUnfitServer(t *testing.T) {
	o := running(t, func(c *Config) { c.Copies = true })
	o.saved(10)
	both := roster.Beat{Server: ps1, Files: files(10, 0, 1)}
	other := roster.Beat{Server: ps2, Files: files(10, 1)}
	if o.serve(time.Second, both, other); o.last().Kind == ledger.Checkpoint {
		t.Fatal("recorded without a copy on a fit server")
	}
	other.Flags, other.Trouble = roster.Unfit, "its disk hangs"
	o.serve(time.Second, both, other)
	if s := o.c.Status(o.now); s.Checkpoint != 10 || !strings.Contains(s.Verdict().Text, "its disk hangs") {
		t.Errorf("checkpoint %d: %+v", s.Checkpoint, s.Verdict())
	}
}

// A job that is asked to stop while it moves stays stopped, on the other server.
func TestStopWhileMoving(t *testing.T) {
	o := running(t, nil)
	beats := []roster.Beat{{Server: ps1}, {Server: ps2, Flags: roster.Leaving}}
	o.serve(time.Second, beats...)
	if o.held(0); !o.last().Move {
		t.Fatalf("decided %+v", o.last())
	}
	o.is("running")
	o.requestStop(true)
	o.saved(o.c.led.StopAt)
	o.serve(time.Second, beats...)
	if o.is("stopped"); o.c.led.Has("ps-2") || o.c.led.Rollbacks > 0 {
		t.Errorf("%+v", o.c.led)
	}
}

// A new coordinator adopts the processes that the view names, if they have its version.
func TestAdopt(t *testing.T) {
	o := running(t, nil)
	o.c.cfg.Node, o.c.cfg.Leader = "ps-2", "ps-1"
	o.restart()
	if o.tick(0); o.last().Leader != "ps-2" {
		t.Fatalf("decided %+v", o.last())
	}
	for i, h := range []wire.Header{{Incarnation: 1}, {Incarnation: 9, Text: protocol.OwnVersions().String()}, {Incarnation: 1, Text: protocol.OwnVersions().String()}} {
		h.Kind, h.Worker, h.Seq = wire.Beat, "a", 1
		if o.hear(h, nil); o.c.workers.lives("a") != (i == 2) {
			t.Errorf("heartbeat %d: adopted: %t", i, o.c.workers.lives("a"))
		}
	}
	o.do(o.c.Recalled(o.record().With(&ledger.Decision{Kind: ledger.Lead, Leader: "ps-1"}), o.revision+1, o.now))
	if outs := o.c.Tick(o.now + time.Hour); !o.c.Deposed() || len(outs) > 0 {
		t.Errorf("after the lead of another: %+v", outs)
	}
}

// Other jobs have left too little memory: shards are not loaded, at the start or after a restart.
func TestOverfull(t *testing.T) {
	takes := func(c *Config) { c.Takes = func(held, _ int) int64 { return int64(held) * 2e9 } }
	fresh := newOffice(t, takes)
	fresh.join("a", 1)
	fresh.join("b", 2)
	again := ledger.Server{Node: "ps-2", Process: 20}
	for _, o := range []*office{fresh, running(t, takes)} {
		timeline := o.c.led.Timeline
		o.serve(time.Second, roster.Beat{Server: ps1, Memory: 3e9}, roster.Beat{Server: again, Memory: 1e9})
		o.status("another server: 1 of its 2 shards take about 2.0 GB on a server, and ps-1 has 3.0 GB, room for 1; ps-2 has 1.0 GB, room for 0")
		o.serve(time.Second, roster.Beat{Server: ps1, Memory: 3e9}, roster.Beat{Server: again, Memory: 3e9})
		if o.c.led.Timeline != timeline+1 {
			t.Errorf("timeline %d after %d", o.c.led.Timeline, timeline)
		}
	}
}

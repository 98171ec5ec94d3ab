package coord

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// After a connection has stayed open and delivered nothing, the process that is heard first gets no other's work.
func TestSilentConnection(t *testing.T) {
	for _, timeout := range []time.Duration{300 * time.Millisecond, 2 * time.Second} {
		o := running(t, func(c *Config) { c.Replace = 3 * time.Second })
		o.serve(time.Second, roster.Beat{Server: ps1}, roster.Beat{Server: ps2})
		o.beat("a", "b")
		o.c.listener.Echo, o.c.cfg.WorkerTimeout = true, timeout
		decided := len(o.decided)
		o.tick(time.Minute)
		o.beat("a")
		o.hear((&roster.Beat{Server: ps1}).Encode("job"))
		if o.tick(longestGap); len(o.decided) != decided || !o.c.workers.lives("b") {
			t.Fatalf("timeouts.worker %v: decided %+v; worker b lives: %t", timeout, o.last(), o.c.workers.lives("b"))
		}
		if o.serve(4*time.Second, roster.Beat{Server: ps1}); o.c.led.Has("ps-2") {
			t.Error("a server that is silent on a working connection is not replaced")
		}
	}
}

// A stopped job rests and sends nothing. It resumes on the servers that answer then, not on those that it remembers.
func TestStoppedJobRests(t *testing.T) {
	o := running(t, func(c *Config) { c.RestAfter = 3 * time.Second })
	o.requestStop(true)
	o.held(0)
	o.saved(o.c.led.StopAt)
	o.is("stopped")
	pass := func(d time.Duration, servers ...ledger.Server) {
		for end := o.now + d; o.now < end && !o.c.Idle(o.now); o.tick(longestGap) {
			for _, s := range servers {
				o.hear((&roster.Beat{Server: s}).Encode("job"))
			}
		}
	}
	if pass(time.Minute, ps1); o.c.Idle(o.now) {
		t.Fatal("it rests although an owner is missing")
	}
	pass(time.Minute, ps1, ps2)
	if !o.c.Idle(o.now) || !slices.ContainsFunc(o.outs, func(x Out) bool { return x.H.Kind == wire.News && x.H.Hi == o.c.led.N }) {
		t.Fatal("it does not rest, or does not say so")
	}
	o.outs = nil
	if o.tick(time.Hour); len(o.outs) > 0 || o.c.Status(o.now).WaitingFor != nil {
		t.Fatalf("at rest it sends %+v and waits for %v", o.outs, o.c.Status(o.now).WaitingFor)
	}
	outs, err := o.c.RequestResume("", o.now)
	if o.do(outs); err != nil {
		t.Fatal(err)
	}
	restarted := ledger.Server{Node: "ps-2", Process: 20}
	pass(longestGap)
	pass(time.Second, ps1, restarted)
	if led := o.c.Ledger(); led.Stopped || led.Timeline != 2 || led.Owner(1) != restarted {
		t.Errorf("it resumes as %+v", led)
	}
}

// Both servers return while the coordinator is paused, one of them as a new process. The coordinator reads that heartbeat
// first, and must not roll back before it has read the other.
func TestQueuedHeartbeatPreventsRollback(t *testing.T) {
	o := replicated(t, nil)
	o.serve(o.c.cfg.Replace - longestGap) // Only the workers send heartbeats.
	o.now += time.Minute
	o.hear(restarted2.Encode("job"))
	o.hear(beat1.Encode("job"))
	if o.c.led.Timeline != 1 {
		t.Fatalf("the job has rolled back: %+v", o.last())
	}
	o.placed("ps-1 ps-1", "")
}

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

// Everybody hears that decisions are not stored, until the next one is.
func TestUnstored(t *testing.T) {
	o := running(t, nil)
	said := func(want string) {
		t.Helper()
		o.tick(longestGap)
		o.beat("a", "b")
		hs := o.said(ToAll, wire.News)
		if len(hs) == 0 || hs[len(hs)-1].Text != want || o.c.Status(o.now).Trouble != want {
			t.Errorf("told %+v, status %q, want %q", hs, o.c.Status(o.now).Trouble, want)
		}
	}
	said("")
	o.auto = false
	o.saved(10)
	if o.pending == nil || o.pending.Kind != ledger.Checkpoint {
		t.Fatalf("proposed %+v", o.pending)
	}
	o.c.Unstored("disk full")
	o.answer(nil)
	said("disk full")
	o.answer(o.pending)
	said("")
}

// A worker that cannot be replaced while the store is silent is a symptom, and the status names the store.
func TestStatusNamesStore(t *testing.T) {
	o := running(t, nil)
	o.auto = false
	o.saved(10)
	both := []roster.Beat{{Server: ps1}, {Server: ps2}}
	o.serve(3*time.Second, both...)
	if s := o.c.Status(o.now); s.WaitingFor != nil || !strings.Contains(s.Trouble, "store does not answer") {
		t.Errorf("a job that trains on waits for %q, with trouble %q", s.WaitingFor, s.Trouble)
	}
	for range 20 { // both workers fall silent
		o.tick(longestGap)
		for _, b := range both {
			o.hear(b.Encode("job"))
		}
	}
	o.status("the brokers' store, which does not answer")
	o.auto = true
	o.answer(o.pending)
	o.tick(longestGap)
	o.status("a worker: none is alive")
}

// The log speaks of a rollback only if the new timeline starts before a step that was made.
func TestLogOfRollback(t *testing.T) {
	for reached, want := range map[uint64]bool{10: false, 14: true} {
		o := running(t, nil)
		o.saved(10)
		o.report(reached, reached)
		o.serve(time.Second, roster.Beat{Server: ps1}, roster.Beat{Server: ledger.Server{Node: "ps-2", Process: 99}})
		logged := slices.ContainsFunc(o.outs, func(x Out) bool { return x.Kind == Note && strings.Contains(x.Text, "rolled back") })
		if o.c.led.Timeline != 2 || logged != want {
			t.Errorf("restart at step %d: timeline %d, rollback logged: %v", reached, o.c.led.Timeline, logged)
		}
	}
}

// The status says why shards cannot leave a server that is being drained.
func TestCannotMove(t *testing.T) {
	o := running(t, nil)
	o.c.cfg.Takes = func(held, _ int) int64 { return int64(held) * 2e9 }
	o.serve(time.Second, roster.Beat{Server: ps1, Memory: 3e9}, roster.Beat{Server: ps2, Flags: roster.Leaving})
	if why := o.c.Status(o.now).CannotMove; !strings.Contains(why, "ps-1 has 3.0 GB, room for 1") {
		t.Errorf("cannot move: %q", why)
	}
}

// No step can be decided while the store is full, so that time does not count against the workers of a stopping job.
func TestStopWaitsForWorkersAfterFullStore(t *testing.T) {
	o := running(t, nil)
	wait := func(d time.Duration) {
		for ; d > 0; d -= time.Second {
			o.beat("a", "b")
			o.wait(time.Second, 12, 12)
		}
	}
	wait(time.Second)
	o.requestStop(true)
	o.held(12)
	o.auto = false
	o.saved(10)
	o.c.Unstored("disk full")
	o.answer(nil)
	wait(2 * stopPatience)
	o.auto = true
	o.answer(o.pending)
	if wait(stopPatience - 2*time.Second); o.c.led.StopAt != 13 {
		t.Fatalf("decided %+v, want the job to wait for step 13", o.last())
	}
	if wait(stopPatience); !o.last().InPlace {
		t.Errorf("decided %+v, want a stop in place once the workers have had their time", o.last())
	}
}

// A failover that timed out is stored after its cause has passed, so the coordinator does not propose it again.
func TestDecisionThatIsStoredLate(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		o := replicated(t, nil)
		o.auto = false
		o.serve(time.Second, beat1)
		failover := o.pending
		record := o.proposed
		o.serve(time.Second, beat1, beat2)
		o.answer(nil)
		if failover == nil || o.pending != nil {
			t.Fatalf("proposed %+v and then %+v, want only a failover", failover, o.pending)
		}
		if restarts {
			workers := o.c.workers.order
			o.restart()
			for _, w := range workers {
				o.hear(wire.Header{Kind: wire.Beat, Worker: w.name, Incarnation: w.inc, Seq: w.nonce, Text: protocol.OwnVersions().String()}, nil)
			}
		}
		serve := func(seconds int) (reads int) {
			for range seconds {
				o.outs = nil
				o.serve(time.Second, beat1, beat2)
				if slices.ContainsFunc(o.outs, func(x Out) bool { return x.Kind == Recheck }) {
					reads++
					o.recalled()
				}
			}
			return reads
		}
		if reads := serve(60); reads > 12 {
			t.Errorf("read the record %d times in a minute", reads)
		}
		o.decided = append(o.decided, failover)
		o.stored = record
		o.revision++
		serve(5)
		o.placed("ps-1 ps-1", "")
	}
}

// tells checks what a worker hears in answer to its heartbeat.
func (o *office) tells(want string) {
	o.t.Helper()
	o.said(ToWorker, wire.Welcome)
	o.beat("a")
	var got string
	for _, h := range o.said(ToWorker, wire.Welcome) {
		got += h.Text
	}
	if got != want {
		o.t.Errorf("a worker hears %q, want %q", got, want)
	}
}

func TestWorkersHearOfCausesThatTheyCannotSee(t *testing.T) {
	o := replicated(t, nil)
	o.serve(3*time.Second, beat1, beat2)
	o.tells("")
	for range 3 {
		o.fromPrimary(0, wire.Header{Kind: wire.Unacked, Nanos: uint64(3 * time.Second)})
		o.serve(500*time.Millisecond, beat1, beat2)
	}
	o.tells("waiting for the backup of shard 0 on ps-2; see tributary status job")
	o.auto = false
	o.serve(6*time.Second, beat1)
	o.tells("waiting for the brokers' store, which does not answer; see tributary status job")
}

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
	"tributary/job"
)

// rounds is a running job whose rounds ask four of twenty clients.
func rounds(t *testing.T, p round.StragglerPolicy) *office {
	t.Helper()
	return running(t, func(c *Config) {
		c.Closing.Who, c.OnLoss, c.Patience, c.Cohorts = round.Decided, job.Reassign, p, round.Cohorts{Seed: 1, Clients: 20, Places: 4}
	})
}

// staged says that every shard holds what ranks pushed to a step, computed on a version.
func (o *office) staged(step, version uint64, ranks ...int) {
	o.t.Helper()
	for _, r := range ranks {
		m := o.c.Ledger().Ranks[r]
		for k := range o.epochs {
			o.fromShard(k, wire.Header{Kind: wire.Staged, Rank: uint32(r), Step: step, View: o.c.Ledger().View, Worker: m.Worker, Incarnation: m.Incarnation,
				Pulled: version, Examples: float64(r + 1), Loss: 2}, nil)
		}
	}
}

// opened is the newest decision, which must open a round.
func (o *office) opened(step, try uint64) *ledger.Decision {
	o.t.Helper()
	d := o.last()
	if d.Kind != ledger.Open || d.Round.Step != step || d.Round.Try != try || d.View != o.c.Ledger().View {
		o.t.Fatalf("decided %+v, want round %d to open, try %d", d, step+1, try+1)
	}
	return d
}

// closed is the newest round that closed.
func (o *office) closed() *ledger.Decision {
	o.t.Helper()
	for _, d := range slices.Backward(o.decided) {
		if d.Kind == ledger.Close {
			return d
		}
	}
	o.t.Fatal("no round has closed")
	return nil
}

// A round asks clients, waits for all of them, and the next one asks others.
func TestRound(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{})
	first := o.opened(0, 0)
	if names(first.Ranks) != "a1 b2 a1 b2" || len(first.Round.Clients) != 4 || !slices.IsSorted(first.Round.Clients) {
		t.Fatalf("opened with %+v", first)
	}
	o.staged(0, 0, 0, 1, 2)
	o.tick(timeout / 2)
	if o.last().Kind != ledger.Open {
		t.Fatalf("decided %+v without rank 3", o.last())
	}
	o.beat("a", "b")
	o.staged(0, 0, 3)
	if second := o.opened(1, 0); slices.Equal(second.Round.Clients, first.Round.Clients) {
		t.Errorf("asked %v again", second.Round.Clients)
	}
	i := slices.IndexFunc(o.outs, func(x Out) bool { return x.Kind == NoteRound })
	if i < 0 {
		t.Fatal("nobody was told of the round")
	}
	r := o.outs[i].Round
	if r.Round != 1 || r.Loss != 2 || len(r.Clients) != 4 || r.Clients[3].Client != first.Round.Clients[3] || r.Clients[3].Examples != 4 || r.Clients[3].Outcome != watch.Counted {
		t.Errorf("told of %+v", r)
	}
}

// Who joins in the middle of a round serves clients of the next one. Those of a worker that
// is lost go to others at once.
func TestRoundWorkers(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{})
	n := len(o.decided)
	o.join("c", 3)
	if len(o.decided) != n {
		t.Errorf("decided %+v when somebody came", o.last())
	}
	o.staged(0, 0, 0, 2)
	o.hear(wire.Header{Kind: wire.Leave, Worker: "b", Seq: 2}, nil)
	if d := o.last(); d.Kind != ledger.View || strings.Contains(names(d.Ranks), "b") || d.Ranks[0].Worker != "a" {
		t.Fatalf("decided %+v when b had left", d)
	}
	clients := o.c.Ledger().Round.Clients
	if _, text := o.events(); !strings.Contains(text, fmt.Sprintf("client %d, %d moved from b to c", clients[1], clients[3])) {
		t.Errorf("people read %q, of clients %v", text, clients)
	}
	o.staged(0, 0, 0, 1, 2, 3)
	if d := o.opened(1, 0); names(d.Ranks) != "a1 c3 a1 c3" {
		t.Errorf("opened with %+v", d)
	}
}

// A coordinator that starts between two rounds opens none before the workers that it does
// not know yet could join again: those who are late would lose their work, and the first
// worker to come would serve everybody.
func TestRoundRestart(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{Enough: 2, Late: true, MaxLag: 1})
	o.auto = false
	o.staged(0, 0, 0, 2) // of a
	o.answer(o.pending)  // the close; the next round was only proposed
	o.auto, o.pending = true, nil
	o.restart()
	o.ready()
	o.join("a", 1)
	if d := o.last(); d.Kind != ledger.Close {
		t.Fatalf("decided %+v although b may come", d)
	}
	o.join("b", 2)
	if d := o.opened(1, 0); !strings.Contains(names(d.Ranks), "b") {
		t.Errorf("opened with %+v", d)
	}
}

// A round to which too few come ends without a step, and is opened again with others; after
// ten times the job halts, and can be resumed.
func TestVoid(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{Quorum: 3, Deadline: time.Second})
	o.tick(0)
	for o.last().Kind != ledger.Halt {
		o.staged(0, 0, 0, 1)
		o.tick(timeout / 4)
		o.beat("a", "b")
		if len(o.decided) > 40 {
			t.Fatalf("it goes on: %+v", o.last())
		}
	}
	tries := map[uint64][]int{}
	for _, d := range o.decided {
		switch d.Kind {
		case ledger.Open:
			if d.Round.Step != 0 {
				t.Errorf("a round without result made a step: %+v", d.Round)
			}
			tries[d.Round.Try] = d.Round.Clients
		case ledger.Close:
			t.Errorf("closed with two of three: %+v", d)
		}
	}
	if len(tries) != round.MaxTries || slices.Equal(tries[0], tries[1]) {
		t.Errorf("asked %v", tries)
	}
	if !strings.Contains(o.last().Reason, "round 1 was opened 10 times") {
		t.Errorf("halted: %s", o.last().Reason)
	}
	outs, err := o.c.RequestResume("", o.now)
	if o.do(outs); err != nil || o.last().Kind == ledger.Halt {
		t.Fatalf("%v, decided %+v", err, o.last())
	}
	o.opened(0, 0)
}

// Who comes late stays in the next round with his worker, and the decision that counts him
// says on which version he computed.
func TestLate(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{Enough: 2, Late: true, MaxLag: 1})
	first := o.opened(0, 0)
	o.staged(0, 0, 1, 2)
	second := o.opened(1, 0)
	for _, rank := range []int{0, 3} {
		if second.Round.Client(rank) != first.Round.Client(rank) || !second.Round.Lags(rank) || second.Ranks[rank] != first.Ranks[rank] || o.c.Ledger().Since[rank] == second.View {
			t.Errorf("rank %d: %+v after %+v", rank, second, first)
		}
	}
	o.staged(1, 0, 0)
	o.staged(1, 1, 2)
	if d := o.closed(); d.Step != 1 || names(d.Ranks) != "a1 0 b2 0" || !slices.Equal(d.Pulled, []uint64{0, 0, 1, 0}) {
		t.Errorf("closed with %+v", d)
	}
	if third := o.opened(2, 0); third.Round.Lags(3) || !third.Round.Lags(1) {
		t.Errorf("after two rounds rank 3 is too late, and rank 1 is not: %+v", third.Round)
	}
	// His worker is lost, and what it had pushed with it.
	o.staged(2, 1, 1)
	o.hear(wire.Header{Kind: wire.Leave, Worker: "a", Seq: 1}, nil)
	o.staged(2, 2, 0)
	if d := o.closed(); d.Step != 1 {
		t.Errorf("closed with what is gone: %+v", d)
	}
	o.staged(2, 2, 1)
	if d := o.closed(); d.Step != 2 || d.Pulled[1] != 2 {
		t.Errorf("closed with %+v", d)
	}
}

// A server or a worker that dies is no want of clients: the round waits, be its deadline as
// short as it may.
func TestVoidWithoutServer(t *testing.T) {
	for _, dead := range []string{"server", "worker"} {
		o := rounds(t, round.StragglerPolicy{Quorum: 3, Deadline: time.Second})
		o.tick(0)
		n := len(o.decided)
		for range 4 {
			o.tick(timeout / 4)
			o.beat("a")
			o.fromShard(0, wire.Header{Kind: wire.Report}, nil)
			if dead == "server" {
				o.beat("b")
			} else {
				o.fromShard(1, wire.Header{Kind: wire.Report}, nil)
			}
		}
		if len(o.decided) > n+2 {
			t.Errorf("without a %s: decided %+v", dead, o.last())
		}
	}
}

// Who was late and is here when a round ends without result is not asked anew: he counts as
// soon as it is opened again.
func TestLateAfterVoid(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{Enough: 2, Quorum: 2, Deadline: 8 * time.Second, Late: true, MaxLag: 1})
	first := o.opened(0, 0)
	o.staged(0, 0, 1, 2)
	o.opened(1, 0)
	o.staged(1, 0, 0)
	for range 8 {
		o.tick(time.Second)
		o.beat("a", "b")
		o.report(1, 1)
	}
	again := o.opened(1, 1)
	if again.Round.Client(0) != first.Round.Client(0) || !again.Round.Lags(0) {
		t.Fatalf("opened again with %+v", again.Round)
	}
	o.staged(1, 1, 1)
	if d := o.closed(); d.Step != 1 || names(d.Ranks) != "a1 a1 0 0" {
		t.Errorf("closed with %+v", d)
	}
}

// A job that is to stop opens no further round.
func TestStopBetweenRounds(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{})
	o.requestStop(true)
	o.held(0)
	if d := o.last(); d.Kind != ledger.Stop {
		t.Fatalf("decided %+v", d)
	}
	n := len(o.decided)
	o.staged(0, 0, 0, 1, 2, 3)
	o.tick(time.Second)
	if slices.ContainsFunc(o.decided[n:], func(d *ledger.Decision) bool { return d.Kind == ledger.Open }) {
		t.Errorf("decided %+v", o.decided[n:])
	}
}

// Where a round does not fit into memory, whoever is there is counted at once, and stays
// counted when another worker takes the rank over.
func TestCount(t *testing.T) {
	o := running(t, func(c *Config) {
		c.Closing.Who, c.OnLoss, c.Tickets, c.Cohorts = round.Decided, job.Reassign, 1, round.Cohorts{Seed: 1, Clients: 20, Places: 4}
	})
	o.staged(0, 0, 0)
	if d := o.last(); d.Kind != ledger.Count || names(d.Ranks) != "a1 0 0 0" {
		t.Fatalf("decided %+v", d)
	}
	o.hear(wire.Header{Kind: wire.Leave, Worker: "a", Seq: 1}, nil)
	o.staged(0, 0, 1, 2, 3)
	if d := o.closed(); names(d.Ranks) != "a1 b2 b2 b2" {
		t.Errorf("closed with %+v", d)
	}
}

// A late client that was counted in a round without result has to be asked anew: what it had
// pushed is gone.
func TestCountedInVain(t *testing.T) {
	o := running(t, func(c *Config) {
		c.Closing.Who, c.OnLoss, c.Tickets, c.Cohorts = round.Decided, job.Reassign, 1, round.Cohorts{Seed: 1, Clients: 20, Places: 4}
		c.Patience = round.StragglerPolicy{Enough: 2, Deadline: time.Minute, Late: true, MaxLag: 5}
	})
	o.staged(0, 0, 1, 2)
	o.opened(1, 0)
	o.staged(1, 0, 0)
	for range 100 {
		if o.last().Kind == ledger.Open && o.last().Round.Try > 0 {
			break
		}
		o.tick(timeout / 2)
		o.beat("a", "b")
		o.report(1, 1)
	}
	if r := o.opened(1, 1).Round; r.Lags(0) || !r.Lags(3) {
		t.Errorf("opened again with %+v", r)
	}
}

// After a restart from a checkpoint, the first round opens when the last shard has loaded its part.
func TestRoundWaitsForLoadingShards(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{})
	o.staged(0, 0, 0, 1, 2, 3)
	o.report(1, 1)
	o.saved(1)
	o.epochs[1]++
	o.ready()
	report := wire.Header{Kind: wire.Report, Step: 1}
	wire.Progress{Lo: 1, Hi: 1}.Put(&report)
	for k := range o.epochs {
		o.beat("a", "b")
		if l := o.c.Ledger(); l.Timeline != 2 || l.Base.Step != 1 || l.Open {
			t.Fatalf("after %d shards have reported: %+v", k, l)
		}
		o.fromShard(k, report, nil)
	}
	if d := o.last(); d.Kind != ledger.Open || d.Step != 1 {
		t.Errorf("decided %+v, want the second round to open", d)
	}
}

// A shard that waits for its disk takes no updates, so the clients are not to blame for a missed deadline.
func TestRoundDoesNotFailWhileAShardWaitsForItsDisk(t *testing.T) {
	o := rounds(t, round.StragglerPolicy{Quorum: 2, Deadline: 4 * timeout})
	wait := func(disk string) {
		o.beat("a", "b")
		o.fromShard(0, wire.Header{Kind: wire.Report}, nil)
		o.fromShard(1, wire.Header{Kind: wire.Report, Text: disk}, nil)
		o.tick(timeout / 4)
	}
	for range 100 {
		wait("to write the checkpoint before the next one")
	}
	o.opened(0, 0)
	o.status("the disk of shard 1")
	wait("")
	o.staged(0, 0, 0, 1, 2, 3)
	o.opened(1, 0)
}

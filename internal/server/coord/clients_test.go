package coord

import (
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// registry is a job for up to four registered clients, of which a round needs two. No client has come yet.
func registry(t *testing.T, change func(*Config)) *office {
	t.Helper()
	o := newOffice(t, func(c *Config) {
		c.Closing.Who, c.Clients, c.Cohorts, c.NullBad, c.MaxExamples = round.Decided, 4, round.Cohorts{Seed: 1, Clients: 4, Places: 4}, true, 1000
		c.Registration = protocol.Registration{MinAvailable: 2, FractionTrain: 1, MinTrain: 1, Invite: 1, MinEvaluate: 1}
		if change != nil {
			change(c)
		}
	})
	o.tick(0)
	return o
}

// offer sends a heartbeat of a client that asks for a number, or for any if it is −1.
func (o *office) offer(name string, number int) {
	o.t.Helper()
	w := o.c.workers.byName[name]
	o.hear(wire.Header{Kind: wire.Beat, Worker: name, Incarnation: w.inc, Seq: w.nonce, Known: o.c.Ledger().N, Count: 1, Rank: uint32(number + 1)}, nil)
}

// sites connects clients, each as a new process.
func (o *office) sites(names ...string) {
	o.t.Helper()
	for _, name := range names {
		o.hear(wire.Header{Kind: wire.Join, Worker: name, Seq: o.inc + 1, Replace: 1}, nil)
		o.offer(name, -1)
	}
}

// outlast lets more than the timeout pass, in which only the shards and the named clients are heard.
func (o *office) outlast(names ...string) {
	o.t.Helper()
	for range 5 {
		o.tick(timeout / 4)
		o.report(o.c.Ledger().Next, o.c.Ledger().Next)
		for _, name := range names {
			o.offer(name, -1)
		}
	}
}

func (o *office) wantStates(want string) {
	o.t.Helper()
	var got []string
	for _, c := range o.c.Status(o.now).Clients {
		got = append(got, c.Name+" "+string(c.State))
	}
	if strings.Join(got, ", ") != want {
		o.t.Errorf("the clients are %q, want %q", got, want)
	}
}

func (o *office) recorded() (rounds []*watch.Round) {
	for _, x := range o.outs {
		if x.Kind == NoteRound {
			rounds = append(rounds, x.Round)
		}
	}
	return rounds
}

func (o *office) evaluated(name string, version uint64, examples float64, metrics string) {
	o.t.Helper()
	o.hear(wire.Header{Kind: wire.Answer, Worker: name, Incarnation: o.c.workers.byName[name].inc, Timeline: 1, Step: version, Examples: examples, Loss: 1, Text: metrics}, nil)
}

func TestRegistration(t *testing.T) {
	o := registry(t, nil)
	o.join("unready", 99)
	o.join("a", 98)
	o.offer("a", 2)
	o.sites("b")
	refused := func(name string, number int, want string) {
		t.Helper()
		o.said(ToWorker, wire.Welcome)
		o.offer(name, number)
		if hs := o.said(ToWorker, wire.Welcome); len(hs) != 1 || hs[0].Code != wire.ErrForbidden || !strings.Contains(hs[0].Text, want) {
			t.Errorf("%s asks for %d: got %+v, want %q", name, number, hs, want)
		}
	}
	refused("unready", 2, "client 2 is registered as a")
	refused("unready", 4, "a number from 0 to 3")
	refused("a", 1, "a is registered as client 2")
	o.sites("c", "d", "a")
	refused("unready", -1, "all 4 clients that federated.clients allows")
	o.restart()
	if got := o.c.Ledger().Clients; !slices.Equal(got, []string{"b", "c", "a", "d"}) {
		t.Errorf("a new coordinator knows the clients %q", got)
	}
}

func TestJobWaitsForEnoughClientsWithoutLimit(t *testing.T) {
	o := registry(t, func(c *Config) { c.StartTimeout = timeout / 2 })
	o.sites("a")
	o.join("unready", 99)
	o.outlast("a")
	if w := o.c.Status(o.now).WaitingFor; o.last().Kind != ledger.Register || !strings.Contains(w.String(), "1 of the 2") {
		t.Fatalf("decided %+v, and waits for %v", o.last(), w)
	}
	o.sites("b")
	if d := o.opened(0, 0); !slices.Equal(d.Round.Clients, []int{0, 1}) || !slices.Equal(d.Out, []bool{false, false, true, true}) {
		t.Errorf("opened with %+v", d)
	}
}

func TestOnlyItsOwnProcessTrainsAClient(t *testing.T) {
	o := registry(t, nil)
	o.ready()
	o.sites("a", "b", "c")
	o.staged(0, 0, 0)
	o.wantStates("a counted, b training, c idle")
	o.sites("b")
	if d := o.last(); d.Kind != ledger.View || d.Ranks[1] != (ledger.Member{Worker: "b", Incarnation: o.inc}) {
		t.Fatalf("after b was replaced: %+v", d)
	}
	o.outlast("a", "c")
	if d := o.opened(0, 1); d.Ranks[0].Worker != "a" || d.Ranks[1].Worker != "c" || !slices.Equal(d.Round.Clients, []int{0, 2}) {
		t.Errorf("after b was lost: %+v", d)
	}
	o.wantStates("a training, b lost, c training")
	o.hear(wire.Header{Kind: wire.Bad, Worker: "a", Incarnation: o.c.workers.byName["a"].inc, Timeline: 1, Text: "too large"}, nil)
	if o.c.Ledger().Halted {
		t.Error("one client halted the job")
	}
}

func TestLostClientFailsUnderAQuorum(t *testing.T) {
	o := registry(t, func(c *Config) { c.Patience.Quorum, c.Registration.MinAvailable = 2, 3 })
	o.ready()
	o.sites("a", "b", "c")
	o.staged(0, 0, 0, 2)
	o.outlast("a", "c")
	if r := o.recorded(); len(r) != 1 || r[0].Clients[1].Outcome != watch.Failed || r[0].Clients[2].Outcome != watch.Counted {
		t.Fatalf("recorded %+v", r)
	}
	if w := o.c.Status(o.now).WaitingFor; w == nil || !slices.Equal(w.Names, []string{"b"}) {
		t.Errorf("waits for %+v", w)
	}
}

func TestSharesApplyToConnectedClients(t *testing.T) {
	o := registry(t, func(c *Config) { c.Registration.FractionTrain, c.Registration.Invite, c.Patience.Enough = 0.5, 2, 2 })
	o.ready()
	o.sites("a", "b")
	if r := o.opened(0, 0).Round; len(r.Clients) != 2 {
		t.Fatalf("opened with %+v", r)
	}
	o.staged(0, 0, 1)
	o.opened(1, 0)
}

func TestEvaluationAtClients(t *testing.T) {
	o := registry(t, func(c *Config) { c.Registration.FractionEvaluate, c.Registration.MinAvailable, c.EvalEvery = 1, 3, 1 })
	o.ready()
	o.sites("a", "b", "c")
	o.staged(0, 0, 0, 1, 2)
	o.staged(1, 1, 0, 1, 2)
	o.evaluated("a", 1, 10, `{"accuracy":1}`)
	o.evaluated("a", 1, 500, `{"accuracy":0}`) // A repeated answer does not count.
	o.evaluated("b", 0, 500, `{"accuracy":0}`) // Neither does one about another version.
	o.outlast("a", "b", "c")
	if asked := o.said(ToWorker, wire.Answer); o.closed().Step != 0 || len(o.recorded()) > 0 || len(asked) != 2 {
		t.Fatalf("with two answers missing: committed %+v, recorded %v, asked %+v", o.closed(), o.recorded(), asked)
	}
	o.evaluated("b", 1, 30, `{"accuracy":0.5,"auc":0.25}`)
	o.outlast("a", "b")
	r := o.recorded()
	if len(r) != 1 || r[0].Judges != 2 || *r[0].ClientAccuracy != 0.625 || r[0].ClientMetrics["auc"] != 0.25 || o.closed().Step != 1 {
		t.Errorf("recorded %+v, and committed %+v", r, o.closed())
	}
}

func TestSlowEvaluationDoesNotDelayAnImpatientJob(t *testing.T) {
	o := registry(t, func(c *Config) { c.Registration.FractionEvaluate, c.Patience.Quorum, c.EvalEvery = 1, 1, 1 })
	o.ready()
	o.sites("a", "b")
	o.staged(0, 0, 0, 1)
	o.evaluated("a", 1, 10, "")
	o.staged(1, 1, 0, 1)
	if r := o.recorded(); len(r) != 1 || r[0].Judges != 1 || o.closed().Step != 1 {
		t.Errorf("recorded %+v, and committed %+v", r, o.closed())
	}
}

// In a round that does not fit into memory, the lowest ranks push first.
func TestLostClientGivesUpItsTurnToPush(t *testing.T) {
	o := registry(t, func(c *Config) { c.Tickets, c.Patience.Quorum, c.Registration.MinAvailable = 1, 2, 3 })
	o.ready()
	o.sites("a", "b", "c")
	o.outlast("b", "c")
	if !o.c.Ledger().Admitted(1, 1) {
		t.Fatalf("b still waits for a: %+v", o.last())
	}
	o.staged(0, 0, 1, 2)
	if r := o.recorded(); len(r) != 1 || r[0].Clients[0].Outcome != watch.Failed {
		t.Errorf("recorded %+v", r)
	}
}

package coord

import (
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
)

// steer polls the coordinator, and returns its open question.
func (o *office) steer(reply *round.Reply) *round.Question {
	o.t.Helper()
	outs, q, err := o.c.RequestSteer(reply, o.now)
	if err != nil {
		o.t.Fatal(err)
	}
	o.do(outs)
	return q
}

// reportFit sends the report of rank's update as every shard does.
func (o *office) reportFit(step uint64, rank int, m ledger.Member, examples float64, metrics string) {
	for k := range o.epochs {
		o.fromShard(k, wire.Header{Kind: wire.Staged, Rank: uint32(rank), Step: step, View: o.c.Ledger().View, Worker: m.Worker, Incarnation: m.Incarnation,
			Examples: examples, Text: metrics}, nil)
	}
}

func TestNewCoordinatorAsksTheSameQuestion(t *testing.T) {
	o := registry(t, func(c *Config) { c.Steered, c.Registration.FractionEvaluate, c.EvalEvery = true, 1, 1 })
	o.ready()
	o.sites("a", "b")
	o.steer(&round.Reply{ID: o.steer(nil).ID, Choice: round.Choice{1: []byte(`{"x":1.0}`)}})
	d := o.opened(0, 0)
	if !slices.Equal(d.Round.Clients, []int{1}) || d.Round.Config(0) != `{"x":1.0}` {
		t.Fatalf("opened %+v", d.Round)
	}
	o.reportFit(0, 0, d.Ranks[0], 7, `{"h":[1,2]}`)
	o.restart()
	o.ready()
	o.sites("a", "b")
	o.tick(timeout / 4)
	for i, arrive := range []func(){
		func() { o.evaluated("a", 1, 10, "") }, func() { o.evaluated("b", 1, 20, "") }, func() { o.reportFit(0, 0, d.Ranks[0], 7, `{"h":[1,2]}`) },
	} {
		if q := o.steer(nil); q != nil {
			t.Fatalf("with %d of three answers: %+v", i, q)
		}
		arrive()
	}
	q := o.steer(nil)
	if q == nil || q.Round != 1 || !slices.Equal(q.Fit[1].Lists["h"], []float64{1, 2}) || q.Evaluation[0].Examples != 10 || q.Evaluation[1].Examples != 20 {
		t.Fatalf("the question is %+v", q)
	}
	o.steer(&round.Reply{ID: q.ID})
	o.restart()
	o.ready()
	o.sites("a", "b")
	if q := o.steer(nil); q == nil || q.Round != 2 || !slices.Equal(q.Clients, []int{0, 1}) {
		t.Errorf("after the answer was decided, the question is %+v", q)
	}
}

func TestRejectedUpdatesHaltTheJob(t *testing.T) {
	o := registry(t, nil)
	o.ready()
	o.sites("a", "b")
	for step := range uint64(round.MaxEmpty) {
		d := o.opened(step, 0)
		o.reportFit(step, 0, d.Ranks[0], 0, `{"too large":1}`)
		o.reportFit(step, 1, d.Ranks[1], 0, "")
	}
	s := o.c.Status(o.now)
	if !o.c.Ledger().Halted || !strings.Contains(s.Reason, "failed: 1, too large: 1") || s.Participation.Failed != 3 || s.Participation.Rejected != 3 {
		t.Errorf("%s: %s; %v", s.State, s.Reason, s.Participation)
	}
}

func TestRemovedSiteIsNotReplacedInItsRound(t *testing.T) {
	o := registry(t, nil)
	o.ready()
	o.sites("a", "b")
	outs, _, err := o.c.RequestRemove("b", true, o.now)
	if o.do(outs); err != nil {
		t.Fatal(err)
	}
	o.sites("c")
	o.tick(timeout / 4)
	if d := o.opened(0, 1); d.Ranks[1].Worker != "c" || !slices.Equal(d.Round.Clients, []int{0, 1}) {
		t.Errorf("after b was removed: %+v", d)
	}
	if _, _, err := o.c.RequestRemove("nobody", true, o.now); err == nil || !strings.Contains(err.Error(), "a and c") {
		t.Errorf("an unknown site: %v", err)
	}
}

func TestNoResumeWithoutBudget(t *testing.T) {
	o := registry(t, func(c *Config) { c.Privacy = &privacy.Plan{MaxRounds: 5} })
	led, cut := o.c.Ledger(), ledger.CheckpointID{Timeline: 1, Step: 3}
	led.Timeline, led.Next, led.Stopped, led.StopAt, led.Cuts, led.Spent = 1, 3, true, 3, []ledger.CheckpointID{cut}, &privacy.Spent{Rounds: 5}
	for _, from := range []string{"", FromStart} {
		if _, err := o.c.RequestResume(from, o.now); err == nil || !strings.Contains(err.Error(), "budget") {
			t.Errorf("resume from %q: %v", from, err)
		}
	}
}

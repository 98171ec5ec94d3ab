package client

import (
	"errors"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
)

// memberOf is a member of submission 7 that serves rank 0.
func memberOf(t *testing.T) *script {
	x := newScript(t, nil)
	x.hear(wire.Header{Kind: wire.News, Submission: 7}, nil)
	return x.member(0)
}

func TestWorkerEndsWhenItsJobWasSubmittedAgain(t *testing.T) {
	x := memberOf(t)
	if h, _ := x.s.Beat(); h.Submission != 7 {
		t.Fatalf("heartbeats carry submission %d, want 7", h.Submission)
	}
	halt := ledger.Decision{N: x.n + 1, Kind: ledger.Halt, Timeline: 1}
	x.hear(wire.Header{Kind: wire.News, Submission: 8, Seq: halt.N}, halt.Encode())
	if err := x.s.Err(); err != nil {
		t.Fatalf("a decision of another submission was applied: %v", err)
	}
	x.tick(resubmittedAfter)
	if len(x.said(wire.AskNews)) == 0 {
		t.Error("the worker does not wake the coordinator of a finished job")
	}
	x.hear(wire.Header{Kind: wire.News, Submission: 8}, nil)
	if _, beats := x.s.Beat(); beats || !errors.Is(x.s.Err(), ErrResubmitted) {
		t.Errorf("error %v, heartbeats %v; want ErrResubmitted and none", x.s.Err(), beats)
	}
}

// A server that was paused while the job was replaced must not end the workers of the new job.
func TestWorkerOutlivesServerOfDeletedJob(t *testing.T) {
	x := memberOf(t)
	for range 5 {
		x.hear(wire.Header{Kind: wire.Welcome, Submission: 6, Worker: "me", Seq: 77, Code: wire.ErrUnknownJob}, nil)
		x.hear(wire.Header{Kind: wire.News, Submission: 7, Seq: x.n}, nil)
		x.tick(resubmittedAfter)
	}
	if err := x.s.Err(); err != nil {
		t.Error(err)
	}
}

func TestJoiningWorkerForgetsDecisionsOfDeletedJob(t *testing.T) {
	x := newScript(t, nil)
	old := ledger.Decision{N: 1, Kind: ledger.View, View: 1, Ranks: make([]ledger.Member, 2)}
	x.hear(wire.Header{Kind: wire.News, Submission: 7, Seq: 1}, old.Encode())
	x.hear(wire.Header{Kind: wire.Welcome, Submission: 8, Worker: "me", Seq: 77, Incarnation: 5}, nil)
	if h, member := x.s.Beat(); !member || h.Submission != 8 || h.Known != 0 {
		t.Errorf("member %v of submission %d with %d decisions, want a member of 8 with none", member, h.Submission, h.Known)
	}
}

func TestWorkerJoinsOnlyTheSubmissionThatItWasGiven(t *testing.T) {
	x := newScript(t, nil)
	cfg := x.s.cfg
	cfg.Submission = 7
	x.s = NewSession(cfg)
	x.hear(wire.Header{Kind: wire.Welcome, Submission: 8, Worker: "me", Seq: 77, Incarnation: 5}, nil)
	if x.s.Plan() != nil {
		t.Error("it joined another submission")
	}
}

func TestWorkerEndsWhenItsJobWasMadeLonger(t *testing.T) {
	x := memberOf(t)
	spec := job.Default()
	spec.Name, spec.Steps, spec.Data = testJob, 2*x.plan.Steps, job.Data{Name: "none"}
	spec.Model = job.Model{Kind: "tensors", Tensors: x.plan.Layout.Tensors}
	record, err := job.NewRecord(spec, nil).Encode()
	if err != nil {
		t.Fatal(err)
	}
	x.hear(wire.Header{Kind: wire.Welcome, Submission: 7, Worker: "me", Seq: 77, Incarnation: 6}, record)
	if !errors.Is(x.s.Err(), ErrAmended) {
		t.Errorf("got %v, want ErrAmended", x.s.Err())
	}
}

// A delayed reply to an earlier join must not take the worker back to that incarnation (C8).
func TestWelcomeWithLowerIncarnationIsIgnored(t *testing.T) {
	x := memberOf(t)
	welcome := func(code wire.Code, incarnation uint64) {
		x.hear(wire.Header{Kind: wire.Welcome, Submission: 7, Worker: "me", Seq: 77, Code: code, Incarnation: incarnation}, nil)
	}
	welcome(wire.OK, 4)
	if h, _ := x.s.Beat(); h.Incarnation != 5 {
		t.Errorf("a member of incarnation 5 has gone to %d", h.Incarnation)
	}
	welcome(wire.ErrStaleInc, 0)
	welcome(wire.OK, 4)
	if h, member := x.s.Beat(); member {
		t.Errorf("a worker that had incarnation 5 has joined again with %d", h.Incarnation)
	}
	welcome(wire.OK, 6)
	if h, member := x.s.Beat(); !member || h.Incarnation != 6 {
		t.Errorf("member %v with incarnation %d, want a member with 6", member, h.Incarnation)
	}
}

// A worker that missed a stop must not go on with settings that have changed since, unless only servers read them.
func TestWorkerEndsWhenItsSettingsChanged(t *testing.T) {
	spec := tableJob("sgd")
	encode := func() []byte {
		record, err := job.NewRecord(spec, nil).Encode()
		if err != nil {
			t.Fatal(err)
		}
		return record
	}
	x := newScript(t, func(p *plan.Worker) { p.Steps = spec.Steps })
	for i, c := range []struct {
		change func()
		want   error
	}{{func() {}, nil}, {func() { spec.Timeouts.Replace *= 2 }, nil}, {func() { spec.OnBad = "null" }, ErrAmended}} {
		c.change()
		x.hear(wire.Header{Kind: wire.Welcome, Worker: "me", Seq: 77, Incarnation: uint64(5 + i)}, encode())
		if err := x.s.Err(); !errors.Is(err, c.want) {
			t.Fatalf("welcome %d: got %v, want %v", i, err, c.want)
		}
	}
}

package faults

import (
	"testing"
	"time"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
)

// quietPlan returns a small job whose only faults are those that a test adds.
func quietPlan(closing round.Closing, broadcast bool) Plan {
	p := drawPlan(1, featuresWith(""))
	p.Rule, p.LR, p.Hyper, p.Closing, p.Staleness, p.Pinned, p.Phases, p.EvalEvery = "sgd", 0.05, nil, closing, 0, false, 1, 0
	p.Aggregate = aggregate.Config{}
	if closing.Sums {
		p.Rule = "lamb"
	}
	p.Push, p.Pull, p.Sparse, p.Nulls, p.RankState, p.Recompute, p.Stop, p.Resume = job.F32, job.F32, false, 0, false, true, 0, false
	p.Servers, p.Shards, p.Workers, p.Late, p.Ranks, p.Steps, p.CutEvery = 2, 3, 2, 0, 2, 6, 0
	p.Broadcast, p.Window, p.Moves = broadcast, 2, Moves{}
	p.Faults = Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond}
	return p
}

func play(t *testing.T, p Plan) Counts {
	t.Helper()
	w, err := runPlan(p, nil)
	if err != nil {
		t.Fatal(err)
	}
	if w.fault != "" {
		t.Fatalf("%s: %s", p, w.fault)
	}
	return w.counts
}

// A worker keeps its ranks although its pushes take longer than the timeout for a silent worker.
func TestSlowLink(t *testing.T) {
	p := quietPlan(round.Closing{}, true)
	p.Faults.Link, p.Faults.Until = 100, time.Minute // about 500 bytes per push
	if c := play(t, p); c.Views != 1 || c.SlowSends == 0 {
		t.Errorf("%d views, want 1: a worker counted as lost while it pushed (%d slow sends)", c.Views, c.SlowSends)
	}
}

// If messages are slow but none is lost, every tensor is sent once, however many probes there are.
func TestQuestionsCostNothing(t *testing.T) {
	for _, closing := range []round.Closing{{}, {Sums: true}, {Who: round.Decided}} {
		for _, broadcast := range []bool{true, false} {
			p := quietPlan(closing, broadcast)
			want := play(t, p).Tensors
			p.Faults.MinDelay, p.Faults.MaxDelay = 700*time.Millisecond, 700*time.Millisecond
			if got := play(t, p).Tensors; got != want {
				t.Errorf("%v, broadcast %v: %d bytes of tensors sent over a slow network, %d over a fast one", closing, broadcast, got, want)
			}
		}
	}
}

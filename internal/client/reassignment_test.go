package client

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
)

// beforeReassignment returns a worker with the parameters of step 3, before which ranks will move.
func beforeReassignment(t *testing.T, ranks ...int) *script {
	x := newScript(t, nil).member(ranks...)
	x.here(3)
	beacon := wire.Header{Kind: wire.News, Seq: x.n, Timeline: 1, View: x.s.led.View}
	wire.Reassignment{Step: 3}.Put(&beacon)
	x.hear(beacon, nil)
	x.give(3, all()...)
	return x
}

func TestStepWaitsForAnAnnouncedReassignment(t *testing.T) {
	x := beforeReassignment(t, 0, 1)
	if w, ok := x.s.Take(x.now); ok {
		t.Errorf("the ranks %v begin the step before the decision", w.Ranks)
	}
	x.view(0)
	if w, _ := x.s.Take(x.now); !slices.Equal(w.Ranks, []int{0}) {
		t.Errorf("the ranks %v begin the step after the decision", w.Ranks)
	}

	x = beforeReassignment(t, 0, 1)
	x.tick(time.Second)
	if w, _ := x.s.Take(x.now); len(w.Ranks) != 2 {
		t.Errorf("without a decision, the ranks %v begin the step", w.Ranks)
	}

	x = beforeReassignment(t)
	if text := x.s.Waiting(x.now); !strings.Contains(text, "first completes its current step") {
		t.Errorf("the further worker says %q", text)
	}
}

func TestFurtherWorkerPullsBeforeItGetsRanks(t *testing.T) {
	x := beforeReassignment(t)
	if pulls := x.said(wire.Pull); len(pulls) == 0 || pulls[0].Step != 3 {
		t.Errorf("the worker pulls %+v, want version 3", pulls)
	}
	x.view(1)
	x.here(3)
	if w := x.take(); w.Step != 3 {
		t.Errorf("the worker begins step %d", w.Step)
	}
}

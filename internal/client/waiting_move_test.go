package client

import (
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// A worker that joins during a move may get its ranks only afterwards. More ranks would not shorten that wait.
func TestWaitForRankDuringAMove(t *testing.T) {
	const afterMove = "the job first completes its current step and takes a checkpoint"
	for name, c := range map[string]struct {
		workers string // the worker of each rank
		bundle  int
		want    string
	}{
		"a worker has two ranks":   {"a a b", 0, afterMove},
		"a worker has two bundles": {"a a a a", 2, afterMove},
		"no rank is left over":     {"a b c", 0, "ranks=3 is the limit"},
		"no bundle is left over":   {"a a b b", 2, "waiting as a spare"},
	} {
		var ranks []ledger.Member
		for worker := range strings.FieldsSeq(c.workers) {
			ranks = append(ranks, ledger.Member{Worker: worker, Incarnation: 1})
		}
		x := newScript(t, func(p *plan.Worker) {
			p.Ranks = len(ranks)
			p.Bundle = c.bundle
		}).member()
		x.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: ranks})
		x.s.Beat()
		if got := x.s.Waiting(x.now + time.Minute); strings.Contains(got, afterMove) {
			t.Errorf("%s: without a move, the worker says %q", name, got)
		}
		x.decide(ledger.Decision{Kind: ledger.Stop, Step: 1, Move: true, Reason: "a further server takes shards"})
		if got := x.s.Waiting(x.now + time.Minute); !strings.Contains(got, c.want) {
			t.Errorf("%s: the worker says %q, want %q", name, got, c.want)
		}
	}
}

package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
)

// threeSites is a job whose first round has invited the sites a, b and c.
func threeSites(t *testing.T, quorum int, cutEvery uint64) *office {
	t.Helper()
	o := registry(t, func(c *Config) {
		c.Patience.Quorum, c.Registration.Needed, c.Registration.MinAvailable, c.CutEvery = quorum, quorum, 3, cutEvery
	})
	o.ready()
	o.sites("a", "b", "c")
	return o
}

// failing reports a failure of the site at rank in the first round, and reports whether the site is excused.
func (o *office) failing(rank int, f wire.Failure) bool {
	o.t.Helper()
	m := o.c.Ledger().Ranks[rank]
	h := wire.Header{Kind: wire.Failing, Worker: m.Worker, Incarnation: m.Incarnation, Timeline: 1, Rank: uint32(rank)}
	f.Put(&h)
	o.hear(h, nil)
	return len(o.said(ToWorker, wire.Failing)) > 0
}

func (o *office) wantWait(text string) {
	o.t.Helper()
	if w := o.c.Status(o.now).WaitingFor; w == nil || !strings.Contains(w.Text+" "+w.Hint, text) {
		o.t.Errorf("the job waits for %+v, want %q", w, text)
	}
}

func TestRoundStaysOpenForASilentSite(t *testing.T) {
	for _, quorum := range []int{0, 3} {
		o := threeSites(t, quorum, 0)
		o.staged(0, 0, 0, 1)
		o.outlast("a", "b")
		o.wantStates("a counted, b counted, c lost")
		o.wantWait("not connected: c")
		o.offer("c", -1)
		o.staged(0, 0, 2)
		o.opened(1, 0)
	}
}

func TestANewSiteEndsTheWaitForASilentOne(t *testing.T) {
	o := threeSites(t, 3, 0)
	o.outlast("a", "b")
	o.sites("d")
	if got := o.opened(0, 1).Round.Clients; !slices.Equal(got, []int{0, 1, 3}) {
		t.Errorf("the next attempt invites %v", got)
	}
}

func TestOnlyANeededSiteTriesAgain(t *testing.T) {
	o := threeSites(t, 2, 0)
	f := wire.Failure{Reason: "raised OSError"}
	if !o.failing(0, f) {
		t.Error("a must try again, although b and c fill the quorum")
	}
	o.reportFit(0, 0, o.c.Ledger().Ranks[0], 0, "")
	if f.Lasted = round.RetryPatience - 1; o.failing(1, f) {
		t.Error("b is excused, although the quorum needs it")
	}
	o.failing(1, wire.Failure{Try: 1, Lasted: time.Hour}) // That attempt is not open.
	o.failing(2, wire.Failure{Reason: "two\nlines"})
	o.wantWait("b (raised OSError)")
	o.wantWait("c (failed)")
	f.Lasted++
	o.failing(1, f)
	o.wantHalt("site b", "10m0s", "OSError")
}

func TestRoundWaitsForTheCheckpointBeforeIt(t *testing.T) {
	o := threeSites(t, 0, 1)
	o.staged(0, 0, 0, 1, 2)
	o.staged(1, 1, 0, 1, 2)
	o.outlast("a", "b", "c")
	o.wantWait("the checkpoint of round 1")
	o.saved(1)
	o.opened(2, 0)
	o.staged(2, 2, 0, 1, 2)
	for end := o.now + checkpointPatience; o.now <= end; { // The shards have skipped this checkpoint.
		o.opened(2, 0)
		o.outlast("a", "b", "c")
	}
	o.opened(3, 0)
}

func TestLogNamesAPartialSumOnce(t *testing.T) {
	o := threeSites(t, 0, 0)
	for step := range uint64(2) {
		ranks := o.opened(step, 0).Ranks
		for rank, metrics := range []string{`{"risk":[4]}`, `{"risk":[6]}`, ""} {
			o.reportFit(step, rank, ranks[rank], 5, metrics)
		}
	}
	logged := slices.DeleteFunc(slices.Clone(o.outs), func(x Out) bool {
		return !strings.Contains(x.Text, `"risk" from fit has only 2 of 3 sites`)
	})
	if r := o.recorded(); len(logged) != 1 || len(r) != 2 || len(r[1].PartialSums) != 1 {
		t.Errorf("logged %v, and recorded %+v", logged, r)
	}
}

func TestStatusNamesTheSettingThatKeepsAQuorumWaiting(t *testing.T) {
	for quorum, helps := range map[int]bool{2: true, 3: false} {
		o := threeSites(t, quorum, 0)
		o.staged(0, 0, 0, 1)
		o.outlast("a", "b")
		o.wantWait("not connected: c")
		if hint := o.c.Status(o.now).WaitingFor.Hint; strings.Contains(hint, "min_available_nodes=2") != helps {
			t.Errorf("with a quorum of %d, the hint is %q", quorum, hint)
		}
	}
}

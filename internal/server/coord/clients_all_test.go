package coord

import (
	"slices"
	"testing"

	"tributary/internal/core/round"
)

func allSites(t *testing.T, needsAll bool) *office {
	t.Helper()
	o := registry(t, func(c *Config) {
		if !needsAll {
			c.Registration.MinAvailable = 3
		}
		c.Clients, c.Cohorts.Clients, c.Registration.AllSites, c.Steps, c.CutEvery = 3, 3, needsAll, 100, 0
	})
	o.ready()
	return o
}

func TestFirstRoundWaitsForAllSites(t *testing.T) {
	o := allSites(t, true)
	o.sites("a", "b")
	o.outlast("a", "b")
	o.wantWait("2 of the 3")
	o.wantWait("Connected: a and b. To start without the others, stop the job and resume it with --set federated.min_available_nodes=2.")
	o.sites("c")
	d := o.opened(0, 0)
	o.reportFit(0, 0, d.Ranks[0], 5, "")
	o.reportFit(0, 1, d.Ranks[1], 5, "")
	o.outlast("a", "b")
	o.reportFit(0, 0, o.c.Ledger().Ranks[0], 5, "") // The round is repeated without c.
	o.reportFit(0, 1, o.c.Ledger().Ranks[1], 5, "")
	if got := o.opened(1, 0).Round.Clients; len(got) != 2 {
		t.Errorf("after the loss of c, round 2 invites %v", got)
	}
	if got := o.c.Status(o.now).Participation.Missing; !slices.Equal(got, []string{"c"}) {
		t.Errorf("the sites without an update are %v", got)
	}
}

func TestSiteThatKeepsFailingHaltsTheJob(t *testing.T) {
	const limit = round.MaxSiteFailures
	for _, needsAll := range []bool{true, false} {
		o := allSites(t, needsAll)
		o.sites("a", "b", "c")
		for step := range uint64(2 * limit) {
			if o.c.Ledger().Halted {
				t.Fatalf("the job halts before round %d: %s", step+1, o.c.Ledger().Reason)
			}
			d := o.opened(step, 0)
			for rank := range d.Round.Clients {
				examples := 5.0
				if d.Ranks[rank].Worker == "b" && step != limit-1 { // One update starts the count again.
					examples = 0
				}
				o.reportFit(step, rank, d.Ranks[rank], examples, "")
			}
		}
		if needsAll {
			o.wantHalt("site b", "10 rounds in a row", "tributary remove")
		} else if o.c.Ledger().Halted {
			t.Error("a job that can do with fewer sites halts")
		}
	}
}

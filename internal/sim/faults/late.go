package faults

import (
	"tributary/internal/core/ledger"
	"tributary/job"
)

// lateClients checks that a straggler whose late update may still be accepted keeps its rank in the next round, even if
// a new coordinator opens that round. led is the job's state before decision d.
func (a *audit) lateClients(led *ledger.State, d *ledger.Decision) {
	p := &a.w.plan
	if led.Round == nil || p.Waits.Late != job.LateCounts || p.OnLoss == job.Shrink || p.MinAvailable > 0 { // With Shrink or registered clients, a straggler may leave with its worker.
		return
	}
	switch d.Kind {
	case ledger.Close, ledger.Abort:
		a.uncounted = a.uncounted[:0]
		for rank := range led.Round.Clients {
			if _, counted := led.Counts(rank); !counted && d.Member(rank).Worker == "" && !d.ListsFailure(rank) {
				a.uncounted = append(a.uncounted, rank)
			}
		}
	case ledger.Open:
		for _, rank := range a.uncounted {
			asked, client := led.Round.AskedFor(rank), led.Round.Client(rank)
			if asked < d.Step && d.Step-asked <= p.Waits.MaxLag && (d.Round.Client(rank) != client || d.Round.AskedFor(rank) != asked) {
				a.w.fail("step %d forgets client %d, which was asked for step %d and still counts", d.Step, client, asked)
			}
		}
	}
}

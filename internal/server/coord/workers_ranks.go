package coord

import (
	"slices"

	"tributary/internal/core/ledger"
)

// assign returns the job's next rank assignment after prev; see [Assign].
func (ws *workerSet) assign(prev, alive []ledger.Member) (ranks []ledger.Member, out []bool) {
	if ws.cfg.Bundle > 1 {
		return assignBundles(prev, alive, ws.cfg.OnLoss, ws.cfg.Bundle, ws.cfg.BundleParts, ws.parallel), nil
	}
	return Assign(prev, alive, ws.cfg.OnLoss, ws.cfg.Needed...)
}

// parallel returns the number of ranks that the named live worker computes at once.
func (ws *workerSet) parallel(name string) int { return max(1, ws.byName[name].parallel) }

// orphans reports whether any rank lacks a live worker.
func (ws *workerSet) orphans(alive []ledger.Member) bool {
	return ws.led.View == 0 || slices.ContainsFunc(ws.led.Ranks, func(m ledger.Member) bool { return !slices.Contains(alive, m) })
}

// allServed reports whether every rank has a live worker. It is cheaper than [workerSet.orphans].
func (ws *workerSet) allServed() bool {
	return !slices.ContainsFunc(ws.led.Ranks, func(m ledger.Member) bool {
		w := ws.byName[m.Worker]
		return w == nil || !w.alive || !w.ready || w.inc != m.Incarnation
	})
}

// lacksWorker reports whether the job has fewer workers than at its start, and none that waits for ranks.
func (ws *workerSet) lacksWorker() bool {
	return ws.viewed == ws.moves && len(ws.alive()) < ws.cfg.Workers
}

// duePrivateView returns the decision that reassigns the ranks of lost workers in the open private round, or nil.
func (ws *workerSet) duePrivateView(alive []ledger.Member) *ledger.Decision {
	if ws.led.Open && len(alive) > 0 {
		used := ws.led.Ranks[:len(ws.led.Round.Clients)]
		if slices.ContainsFunc(used, func(m ledger.Member) bool { return !slices.Contains(alive, m) }) {
			ranks, out := ws.withUnused(Assign(used, alive, ws.cfg.OnLoss))
			if !slices.Equal(ranks, ws.led.Ranks) || !slices.Equal(out, ws.led.Out) {
				return &ledger.Decision{Kind: ledger.View, View: ws.led.View + 1, Ranks: ranks, Out: out}
			}
		}
	}
	ws.markViewed()
	return nil
}

// withUnused extends an assignment of the first ranks to all ranks of the job, and marks the added ones as out.
func (ws *workerSet) withUnused(used []ledger.Member, out []bool) ([]ledger.Member, []bool) {
	if unused := ws.cfg.Ranks - len(used); unused > 0 {
		out = append(resize(out, len(used)), slices.Repeat([]bool{true}, unused)...)
	}
	return resize(used, ws.cfg.Ranks), out
}

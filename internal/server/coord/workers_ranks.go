package coord

import (
	"cmp"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// stepViews names the first rank assignment that was decided during a step.
type stepViews struct{ step, first uint64 }

// noteView records that the latest rank assignment was decided during the given step.
func (ws *workerSet) noteView(step uint64) {
	if ws.recent.first == 0 || ws.recent.step != step {
		ws.recent = stepViews{step, ws.led.View}
	}
}

// reassign returns the rank assignment that follows the present one during the given step. A worker first gives up the
// ranks that it has gained in that step, and keeps those that it may have computed. Otherwise scripts that compute one
// rank in a step could swap their ranks for ever.
func (ws *workerSet) reassign(alive []ledger.Member, step uint64) (ranks []ledger.Member, out []bool) {
	prev := ws.led.Ranks
	if ws.cfg.OnLoss != protocol.Reassign || ws.recent.first == 0 || ws.recent.step != step {
		return ws.assign(prev, alive)
	}
	size := max(1, ws.cfg.Bundle)
	// All ranks from earlier steps count as equally old, and so do the ranks of a bundle.
	gained := func(rank int) uint64 { return max(ws.led.Since[rank-rank%size], ws.recent.first-1) }
	order := make([]int, len(prev))
	for rank := range order {
		order[rank] = rank
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(gained(a), gained(b)) })
	sorted := make([]ledger.Member, len(prev))
	for i, rank := range order {
		sorted[i] = prev[rank]
	}
	sorted, _ = ws.assign(sorted, alive) // It takes the last ranks from a worker.
	ranks = make([]ledger.Member, len(prev))
	for i, rank := range order {
		ranks[rank] = sorted[i]
	}
	return ranks, nil
}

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

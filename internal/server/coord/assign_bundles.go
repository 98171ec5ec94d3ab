package coord

import (
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// assignBundles is [Assign] for a job whose ranks form bundles of the given size. The ranks of a divided bundle send their
// own gradients, so it divides the bundles that are left over after an even share only if that shortens a step's
// computation. Workers beyond the number of bundles stay spares. parallel returns how many ranks a worker computes at once.
// If bundles have several parts, it divides them only into those, because a part travels as one mean.
func assignBundles(prev, alive []ledger.Member, policy protocol.OnLoss, size, parts int, parallel func(worker string) int) []ledger.Member {
	live := make(map[string]ledger.Member, len(alive))
	for _, m := range alive {
		live[m.Worker] = m
	}
	ranks := slices.Clone(prev)
	absent := false
	for r, m := range prev {
		if newest, ok := live[m.Worker]; ok {
			ranks[r] = newest
		} else if m.Worker != "" {
			absent = true
		}
	}
	if len(alive) == 0 || absent && policy == protocol.Wait {
		return ranks
	}
	unit := 1
	if parts > 1 {
		unit = size / parts
	}
	share := (len(ranks) + len(alive) - 1) / len(alive)
	divided := dealBundles(ranks, alive, live, size, unit, max(1, share/size))
	whole := dealBundles(ranks, alive, live, size, unit, (share+size-1)/size)
	if batchesInTurn(divided, parallel) < batchesInTurn(whole, parallel) {
		return divided
	}
	return whole
}

// batchesInTurn returns the most batches that one process computes in a step, one after another.
func batchesInTurn(ranks []ledger.Member, parallel func(worker string) int) (most int) {
	load := map[string]int{}
	for _, m := range ranks {
		load[m.Worker]++
	}
	for worker, count := range load {
		processes := parallel(worker)
		most = max(most, (count+processes-1)/processes)
	}
	return most
}

// dealBundles returns a copy of prev in which each worker has up to quota whole bundles. It divides the other bundles
// into runs of unit ranks.
func dealBundles(prev, alive []ledger.Member, live map[string]ledger.Member, size, unit, quota int) []ledger.Member {
	ranks := slices.Clone(prev)
	bundles, owners := keptFirst(ranks, live, size, quota)
	whole := min(len(bundles), quota*len(alive))
	owners, _ = Assign(owners[:whole], alive, protocol.Reassign)
	for i, owner := range owners {
		for r := range bundles[i] {
			bundles[i][r] = owner
		}
	}
	// If bundles are left over, all workers have their quota, so dealing the remaining ranks evenly balances the loads.
	divided := dealRuns(slices.Concat(bundles[whole:]...), alive, unit)
	for i, bundle := range bundles[whole:] {
		copy(bundle, divided[i*size:])
	}
	return ranks
}

// dealRuns is [Assign] for runs of unit consecutive ranks, each of which goes to one worker.
func dealRuns(prev, alive []ledger.Member, unit int) (ranks []ledger.Member) {
	var owners []ledger.Member
	for run := range slices.Chunk(prev, unit) {
		owners = append(owners, run[0])
	}
	owners, _ = Assign(owners, alive, protocol.Reassign)
	for _, owner := range owners {
		ranks = append(ranks, slices.Repeat([]ledger.Member{owner}, unit)...)
	}
	return ranks
}

// keptFirst cuts ranks into bundles, which share its memory. It first lists the bundles that a live worker serves as a
// whole, up to quota for each worker. owners has that worker for each of them, and is empty for the other bundles.
func keptFirst(ranks []ledger.Member, live map[string]ledger.Member, size, quota int) (
	bundles [][]ledger.Member, owners []ledger.Member,
) {
	var others [][]ledger.Member
	kept := map[ledger.Member]int{}
	for bundle := range slices.Chunk(ranks, size) {
		owner, alive := live[bundle[0].Worker]
		divided := slices.ContainsFunc(bundle, func(m ledger.Member) bool { return m != owner })
		if !alive || divided || kept[owner] == quota {
			others = append(others, bundle)
			continue
		}
		kept[owner]++
		bundles = append(bundles, bundle)
		owners = append(owners, owner)
	}
	return append(bundles, others...), append(owners, make([]ledger.Member, len(others))...)
}

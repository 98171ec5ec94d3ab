package coord

import (
	"cmp"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// Assign returns the worker for each rank. prev is the previous assignment (entries may be empty), and alive lists the
// live workers with their newest incarnations. It is a pure function: a rank stays with its worker while that worker is
// alive, orphaned ranks go to the least loaded worker, and loads differ by at most one.
//
// Under the Shrink policy, out marks the ranks that have no worker and are excluded from steps. The ranks in needed are
// never excluded, because no step can close without them. The cost is linear in ranks plus workers, plus one pass over
// the workers for each rank that moves.
func Assign(prev []ledger.Member, alive []ledger.Member, policy protocol.OnLoss, needed ...int) (ranks []ledger.Member, out []bool) {
	ranks = slices.Clone(prev)
	alive = slices.Clone(alive)
	slices.SortFunc(alive, func(a, b ledger.Member) int { return cmp.Compare(a.Worker, b.Worker) })
	at := make(map[string]int, len(alive))
	for i, a := range alive {
		at[a.Worker] = i
	}
	serves := make([][]int, len(alive)) // ranks of each live worker, ascending
	var orphans []int
	for r, m := range ranks {
		switch i, ok := at[m.Worker]; {
		case ok:
			ranks[r] = alive[i] // maybe a newer incarnation
			serves[i] = append(serves[i], r)
		case m.Worker != "" && policy == protocol.Wait:
			// stays with the absent worker
		default:
			orphans = append(orphans, r)
		}
	}
	first := len(prev) > 0 && len(orphans) == len(prev)
	if policy == protocol.Shrink && !first {
		is := func(r int) bool { return slices.Contains(needed, r) }
		out = shrink(ranks, alive, serves, slices.DeleteFunc(slices.Clone(orphans), is))
		orphans = slices.DeleteFunc(orphans, func(r int) bool { return !is(r) })
	}
	if len(alive) == 0 {
		return ranks, out
	}
	for _, r := range orphans {
		i, _ := extremes(serves)
		ranks[r], serves[i] = alive[i], append(serves[i], r)
	}
	for {
		to, from := extremes(serves)
		last := len(serves[from]) - 1
		if last-len(serves[to]) < 1 {
			return ranks, out
		}
		r := serves[from][last] // the highest: a worker that takes some never gives any
		ranks[r], serves[to], serves[from] = alive[to], append(serves[to], r), serves[from][:last]
	}
}

// AssignRound returns the worker for each rank (client slot) of a new federated round; alive must not be empty. A rank
// for which stays returns true keeps its worker in prev if that worker is alive, and the other ranks go to the least
// loaded workers. The first worker rotates with the round, so that all get work when there are more workers than ranks.
func AssignRound(round uint64, prev, alive []ledger.Member, stays func(rank int) bool) []ledger.Member {
	alive = slices.Clone(alive)
	slices.SortFunc(alive, func(a, b ledger.Member) int { return cmp.Compare(a.Worker, b.Worker) })
	n := uint64(len(alive))
	first := round % n * (uint64(len(prev)) % n) % n
	alive = slices.Concat(alive[first:], alive[:first])
	ranks, serves := make([]ledger.Member, len(prev)), make([][]int, len(alive))
	for r, m := range prev {
		if !stays(r) {
			continue
		}
		if i := slices.Index(alive, m); i >= 0 {
			ranks[r], serves[i] = m, append(serves[i], r)
		}
	}
	for r := range ranks {
		if ranks[r].Worker == "" {
			i, _ := extremes(serves)
			ranks[r], serves[i] = alive[i], append(serves[i], r)
		}
	}
	return ranks
}

// shrink assigns orphaned ranks only to idle workers, each up to the load of the busiest worker, so that losing a
// worker shrinks the set of ranks instead of doubling another worker's load. It returns a mask of the excluded ranks,
// or nil if there are none.
func shrink(ranks, alive []ledger.Member, serves [][]int, orphans []int) (out []bool) {
	share := 1
	var idle []int
	for i := range serves {
		if share = max(share, len(serves[i])); len(serves[i]) == 0 {
			idle = append(idle, i)
		}
	}
	for n, r := range orphans {
		if n < share*len(idle) {
			i := idle[n%len(idle)]
			ranks[r], serves[i] = alive[i], append(serves[i], r)
			continue
		}
		if out == nil {
			out = make([]bool, len(ranks))
		}
		ranks[r], out[r] = ledger.Member{}, true
	}
	return out
}

// extremes returns the indexes of the least and the most loaded worker. Ties go to the lowest index.
func extremes(serves [][]int) (least, most int) {
	for i := range serves {
		if len(serves[i]) < len(serves[least]) {
			least = i
		}
		if len(serves[i]) > len(serves[most]) {
			most = i
		}
	}
	return least, most
}

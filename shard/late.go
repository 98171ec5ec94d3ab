package shard

import (
	"cmp"
	"math"
	"slices"
	"time"

	"tributary/comm/wire"
)

const (
	lateOver  = 10   // length in seconds of the window over which straggler time is measured
	lateLeast = 0.01 // smallest share of that window that is reported
	lateMost  = 8    // maximum number of ranks in a report, slowest first
)

// lateness measures straggler time: for each rank, how long a step waited for that rank's worker alone while all other
// workers were ready. It watches only the slowest chunk.
type lateness struct {
	*core
	in     *staging
	total  []time.Duration
	recent [][lateOver]float32 // by rank: seconds of straggler time in each recent second
	second int64               // the current second
	told   bool                // the last report named a straggler

	fresh bool // the fields below are up to date
	chunk int  // the first chunk that has not taken step
	step  uint64
	lack  [2]int // blocking ranks of two different workers; −1 where there is none
	since time.Duration
}

var noLack = [2]int{-1, -1}

// count charges the time since the last call to the straggler, if there was exactly one, and then updates which ranks
// block the step. It rescans the ranks only after a blocking contribution has arrived or the step has changed.
func (l *lateness) count() {
	if l.phase != running || !l.traits.Lockstep || l.failure != "" {
		l.fresh = false
		return
	}
	if l.total == nil {
		l.total, l.recent = make([]time.Duration, l.cfg.Ranks), make([][lateOver]float32, l.cfg.Ranks)
	}
	if who := l.lack[0]; l.fresh && who >= 0 && l.lack[1] < 0 && l.now > l.since {
		l.total[who] += l.now - l.since
		l.recent[who][l.second%lateOver] += float32((l.now - l.since).Seconds())
	}
	l.since = l.now
	step := l.step
	l.findBehind()
	switch {
	case !l.fresh || l.step != step:
		l.lack, l.fresh = l.lacks(noLack), true
	case !l.stillLacks(l.lack[0]) || !l.stillLacks(l.lack[1]):
		l.lack = l.lacks(l.lack)
	}
}

// findBehind sets l.chunk and l.step to the slowest chunk and its step. If chunks close together, it picks the last
// chunk, which workers send last.
func (l *lateness) findBehind() {
	if !l.fresh {
		l.chunk = l.slowest()
		l.step = l.closer.Version(l.chunk)
	}
	if l.traits.Atomic {
		l.chunk = l.cfg.Chunks.Len() - 1
		l.step = l.closer.Version(l.chunk)
		return
	}
	for l.closer.Version(l.chunk) > l.step {
		if l.chunk++; l.chunk == l.cfg.Chunks.Len() {
			l.chunk, l.step = 0, l.step+1
		}
		l.fresh = false
	}
}

// blocking reports whether the slowest chunk is missing a contribution of rank that other workers must wait for. With
// staleness, they wait only once they are the maximum number of steps ahead.
func (l *lateness) blocking(rank int) bool {
	last := min(l.step+uint64(l.depth()), l.limit()) - 1
	return l.led.In(rank) && l.in.awaits(l.chunk, last, rank)
}

func (l *lateness) stillLacks(rank int) bool { return rank < 0 || l.blocking(rank) }

// lacks returns up to two blocking ranks of different workers, with −1 for each that is missing. A job's only worker is
// never reported. before is the last result for the same step and rank assignment, or noLack. The search goes on from
// there, because a rank that has stopped blocking does not begin again.
func (l *lateness) lacks(before [2]int) [2]int {
	if l.step >= l.limit() {
		return noLack
	}
	first := l.firstRank(max(before[0], 0), l.blocking)
	if first < 0 {
		return noLack
	}
	worker := func(rank int) string { m, _ := l.led.Member(rank); return m.Worker }
	isOther := func(rank int) bool { return l.led.In(rank) && worker(rank) != worker(first) }
	otherBlocks := func(rank int) bool { return isOther(rank) && l.blocking(rank) }
	switch {
	case before[0] >= 0 && worker(before[0]) == worker(first) && before[1] < 0:
		return [2]int{first, -1}
	case before[0] >= 0 && worker(before[0]) == worker(first):
		return [2]int{first, l.firstRank(before[1], otherBlocks)}
	case l.firstRank(0, isOther) < 0:
		return noLack
	}
	return [2]int{first, l.firstRank(first, otherBlocks)}
}

// firstRank returns the lowest rank from the given one on that which selects, or −1.
func (l *lateness) firstRank(from int, which func(rank int) bool) int {
	for rank := from; rank < l.cfg.Ranks; rank++ {
		if which(rank) {
			return rank
		}
	}
	return -1
}

// tell reports the stragglers of the last ten seconds to the coordinator, once per second. After one empty report it
// stays silent until there is a straggler again.
func (l *lateness) tell() {
	l.count()
	second := int64(l.now / time.Second)
	if second == l.second || l.total == nil {
		return
	}
	type late struct {
		rank  int
		share float64
	}
	var all []late
	for rank := range l.recent {
		of, sum := &l.recent[rank], 0.0
		for _, x := range of {
			sum += float64(x)
		}
		if share := sum / lateOver; share >= lateLeast {
			all = append(all, late{rank, min(share, 1)})
		}
		for gone := l.second + 1; gone <= min(second, l.second+lateOver); gone++ {
			of[gone%lateOver] = 0
		}
	}
	l.second = second
	if len(all) == 0 && !l.told {
		return
	}
	l.told = len(all) > 0
	slices.SortStableFunc(all, func(a, b late) int { return cmp.Compare(b.share, a.share) })
	var payload []float64
	for _, x := range all[:min(len(all), lateMost)] {
		payload = append(payload, float64(x.rank), x.share)
	}
	h := l.header(wire.Awaited)
	h.Count = uint32(len(payload))
	l.toCoord(h, wire.Bytes64(payload))
}

// awaited returns, by rank, the total seconds for which steps waited for that rank's worker alone.
func (l *lateness) awaited() []float64 {
	var out []float64
	for _, d := range l.total {
		out = append(out, math.Round(d.Seconds()*1e3)/1e3)
	}
	return out
}

package shard

import (
	"cmp"
	"math"
	"slices"
	"time"

	"tributary/comm/wire"
)

const (
	lateOver  = 10   // seconds in which lateness is judged
	lateLeast = 0.01 // of them, that the coordinator hears of
	lateMost  = 8    // ranks that it hears of, the latest first
)

// lateness adds up, by rank, the time in which a step lacked nothing but what the rank's
// worker owes: all others were ready. It looks at the one chunk that is behind all others.
type lateness struct {
	*core
	in     *staging
	total  []time.Duration
	recent [][lateOver]float32 // seconds, by the second in which they were lost
	second int64               // the present one
	told   bool                // the coordinator heard last that somebody is late

	fresh bool // what follows is right
	chunk int  // the first that has not taken step
	step  uint64
	lack  [2]int // ranks of two workers that it lacks; −1: there is no such
	since time.Duration
}

// count takes note of the time that passed since the last call, then of whom the
// shard lacks now. Only a contribution that was lacking, or a new step, makes it look at
// all ranks again.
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
		l.lack, l.fresh = l.lacks(0), true
	case !l.stillLacks(l.lack[0]) || !l.stillLacks(l.lack[1]):
		l.lack = l.lacks(max(l.lack[0], 0)) // nothing was lacking of those before
	}
}

// findBehind moves on to the chunk that is behind all others. Where chunks close together
// that is the last one, which workers send last.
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

// owes reports whether the chunk that is behind lacks something of rank that others wait
// for: with staleness they go on until they are so many steps ahead.
func (l *lateness) owes(rank int) bool {
	last := min(l.step+uint64(l.depth()), l.limit()) - 1
	return l.led.In(rank) && !l.in.has(l.chunk, last, rank)
}

func (l *lateness) stillLacks(rank int) bool { return rank < 0 || l.owes(rank) }

// lacks finds ranks of two workers that owe something, from a rank on. A worker is alone
// only if there is another one.
func (l *lateness) lacks(from int) [2]int {
	if l.step >= l.limit() {
		return [2]int{-1, -1}
	}
	first, others := -1, false
	worker := func(rank int) string { m, _ := l.led.Member(rank); return m.Worker }
	for rank := from; rank < l.cfg.Ranks; rank++ {
		switch {
		case !l.owes(rank):
		case first < 0:
			first = rank
		case worker(rank) != worker(first):
			return [2]int{first, rank}
		}
	}
	for rank := 0; first >= 0 && rank < l.cfg.Ranks && !others; rank++ {
		others = l.led.In(rank) && worker(rank) != worker(first)
	}
	if !others {
		first = -1
	}
	return [2]int{first, -1}
}

// tell tells the coordinator every second who was late in the last ten, until nobody
// is.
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
	var tail []float64
	for _, x := range all[:min(len(all), lateMost)] {
		tail = append(tail, float64(x.rank), x.share)
	}
	h := l.header(wire.Awaited)
	h.Count = uint32(len(tail))
	l.toCoord(h, wire.Bytes64(tail))
}

// awaited are the seconds in which only a rank's worker was missing, by rank.
func (l *lateness) awaited() []float64 {
	var out []float64
	for _, d := range l.total {
		out = append(out, math.Round(d.Seconds()*1e3)/1e3)
	}
	return out
}

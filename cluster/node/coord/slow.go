package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/watch"
)

const (
	// slowShare is the share of the last ten seconds from which on a worker holds the
	// others up.
	slowShare = 0.25
	// slowAtLeast is how long it must be awaited in a step: somebody comes last in every one.
	slowAtLeast = 2 * time.Millisecond
	// lateFor is how long a word of who is late counts; it is repeated every second.
	lateFor = 3 * time.Second
)

// heardLate takes a shard's word of whom it waited for.
func (s *shardInfo) heardLate(m *wire.Message, ranks int, now time.Duration) {
	s.late, s.lateAt = map[int]float64{}, now
	x := make([]float64, min(len(m.Tail)/8, 2*ranks, 64))
	wire.CopyFloat64s(x, m.Tail[:8*len(x)])
	for i := 0; i+1 < len(x); i += 2 {
		if rank, share := x[i], x[i+1]; rank >= 0 && rank < float64(ranks) && share > 0 && share <= 1 {
			s.late[int(rank)] = share
		}
	}
}

// slow fills in how much each worker was awaited, at the shard that waited most, and names
// the one that holds the others up.
func (c *Coordinator) slow(s *watch.Status, now time.Duration) {
	if s.State != watch.Running && s.State != watch.Stopping {
		return
	}
	awaited, step := map[ledger.Member]float64{}, time.Duration(0)
	for i := range c.shards {
		x := &c.shards[i]
		step = max(step, x.took)
		if len(x.late) == 0 || now-x.lateAt > lateFor {
			continue
		}
		here := map[ledger.Member]float64{}
		for rank, share := range x.late {
			if m, ok := c.led.Member(rank); ok {
				here[m] += share
				awaited[m] = max(awaited[m], min(here[m], 1))
			}
		}
	}
	for i := range s.Workers {
		w := &s.Workers[i]
		w.Awaited = awaited[ledger.Member{Worker: w.Name, Incarnation: w.Incarnation}]
		if w.Alive && w.Awaited > slowShare && w.Awaited*float64(step) > float64(slowAtLeast) && (s.Slow == nil || w.Awaited > s.Slow.Share) {
			s.Slow = &watch.Slow{Worker: w.Name, Share: w.Awaited}
		}
	}
}

package coord

import (
	"time"

	"tributary/ledger"
	"tributary/watch"
)

const (
	// slowShare is the fraction of the last ten seconds above which waiting for a worker makes it a straggler.
	slowShare = 0.25
	// slowAtLeast is the minimum wait per step for a worker to count as a straggler, since some worker is last in every
	// step.
	slowAtLeast = 2 * time.Millisecond
	// lateFor is how long a shard's report of stragglers stays valid. Shards repeat it every second.
	lateFor = 3 * time.Second
)

// slow sets each worker's straggler time in s, taken from the shard that waited longest for it, and names the worst
// straggler in s.Slow.
func (c *Coordinator) slow(s *watch.Status, now time.Duration) {
	if s.State != watch.Running && s.State != watch.Stopping {
		return
	}
	awaited, step := map[ledger.Member]float64{}, time.Duration(0)
	for i := range c.shards.all {
		x := &c.shards.all[i]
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
		straggles := w.Alive && w.Awaited > slowShare && w.Awaited*float64(step) > float64(slowAtLeast)
		if straggles && (s.Slow == nil || w.Awaited > s.Slow.Share) {
			s.Slow = &watch.Slow{Worker: w.Name, Share: w.Awaited}
		}
	}
}

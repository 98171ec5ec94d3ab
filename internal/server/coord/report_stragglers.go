package coord

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

const (
	// slowShare is the fraction of the last ten seconds above which waiting for a worker makes it a straggler.
	slowShare = 0.25
	// slowAtLeast is the minimum wait per step for a worker to count as a straggler, since some worker is last in every
	// step.
	slowAtLeast = 2 * time.Millisecond
	// lateFor is how long a shard's report of stragglers stays valid. Shards repeat it every second.
	lateFor = 3 * time.Second
	// lateOver is the time that such a report covers.
	lateOver = 10 * time.Second
)

// describeSlow sets each worker's straggler time in s, taken from the shard that waited longest for it, and names the worst
// straggler in s.Slow.
func (rp *reporter) describeSlow(s *watch.Status, now time.Duration) {
	if s.State != watch.Running && s.State != watch.Stopping {
		return
	}
	// Shards measure the wait for ranks. After a loss, that includes the silence of a rank's former worker.
	afterLoss := rp.workers.lostAt != 0 && now-rp.workers.lostAt < lateOver+lateFor
	if alone := s.Live() < 2; afterLoss || alone {
		return
	}
	awaited, step := map[ledger.Member]float64{}, time.Duration(0)
	for i := range rp.shards.all {
		x := &rp.shards.all[i]
		step = max(step, x.took)
		if len(x.late) == 0 || now-x.lateAt > lateFor {
			continue
		}
		here := map[ledger.Member]float64{}
		for rank, share := range x.late {
			if m, ok := rp.led.Member(rank); ok {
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

// uneven describes what uneven ranks cost the job with the status s, or returns nil if that is at most slowShare of
// its speed. It considers only jobs whose steps wait for every worker.
func (rp *reporter) uneven(s *watch.Status) *watch.Uneven {
	waitsForAll := rp.cfg.Closing.Who != round.Each && rp.cfg.Patience.Quorum == 0 && rp.learners == nil
	if s.State != watch.Running || rp.cfg.Federated || !waitsForAll {
		return nil
	}
	u := watch.Uneven{Bundled: rp.cfg.Bundle > 1}
	for _, w := range s.Workers {
		if !w.Alive || len(w.Ranks) == 0 {
			continue
		}
		u.Workers++
		u.Ranks += len(w.Ranks)
		isStraggler := s.Slow != nil && s.Slow.Worker == w.Name
		if len(w.Ranks) > u.Serves || len(w.Ranks) == u.Serves && isStraggler {
			u.Worker = w.Name
			u.Serves = len(w.Ranks)
		}
	}
	if u.Workers == 0 {
		return nil
	}
	u.Cost = 1 - float64(u.Ranks)/float64(u.Workers*u.Serves)
	if u.Cost <= slowShare {
		return nil
	}
	return &u
}

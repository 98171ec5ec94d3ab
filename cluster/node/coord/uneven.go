package coord

import (
	"tributary/round"
	"tributary/watch"
)

// uneven describes what uneven ranks cost the job with the status s, or returns nil if that is at most slowShare of
// its speed. It considers only jobs whose steps wait for every worker.
func (c *Coordinator) uneven(s *watch.Status) *watch.Uneven {
	waitsForAll := c.cfg.Closing.Who != round.Each && c.cfg.Patience.Quorum == 0 && c.learners == nil
	if s.State != watch.Running || c.cfg.Federated || !waitsForAll {
		return nil
	}
	u := watch.Uneven{Bundled: c.cfg.Bundle > 1}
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

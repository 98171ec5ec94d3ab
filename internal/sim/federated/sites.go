package federated

import (
	"errors"
	"fmt"
	"slices"

	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/job"
)

// absent returns the numbers of the absent sites. A nil Custom has none.
func (c *Custom) absent() map[int]bool {
	if c == nil {
		return nil
	}
	numbers := map[int]bool{}
	for _, name := range c.Absent {
		numbers[slices.Index(c.Sites, name)] = true
	}
	return numbers
}

// checkSites returns an error unless the job can run with c.Sites, and without the absent ones.
func (c *Custom) checkSites(s *job.Spec) error {
	for _, name := range c.Absent {
		if !slices.Contains(c.Sites, name) {
			return fmt.Errorf("absent has %.60q, which is not among the sites: an absent site stays in sites=, so that it keeps its number", name)
		}
	}
	switch {
	case len(c.Sites) == 0:
		return nil
	case !s.IsFederated() || s.IsPrivate() || s.HasSecureSum() || s.Federated.Latency != (job.Latency{}):
		return errors.New("run_server takes no job with decentralized, privacy, secure_sum or federated.latency")
	case s.Closing.Late == job.LateCounts || s.Federated.Invite > 1:
		return errors.New("strategy: it counts late updates or invites spare sites, and run_server does neither: use tributary.submit, or another strategy")
	case s.Closing.Grace != 0 || s.Closing.Spread != 0 || (s.Closing.Deadline == 0) != (s.Closing.Quorum == 0):
		return errors.New(`closing: run_server takes a deadline together with a quorum, as in closing={"deadline": "10m", "quorum": 2}; for other policies, use tributary.submit`)
	case s.Federated.Clients != len(c.Sites):
		return fmt.Errorf("federated.clients is %d, and sites has %d names: leave that field out", s.Federated.Clients, len(c.Sites))
	case len(c.absent()) == len(c.Sites):
		return errors.New("absent has all sites: leave at least one to train")
	}
	return nil
}

// nameSites adds the names of its clients to r, if they have any.
func (c *Custom) nameSites(r *watch.Round) {
	for i := range r.Clients {
		if x := &r.Clients[i]; x.Client < len(c.Sites) {
			x.Site = c.Sites[x.Client]
		}
	}
}

// meanSlots names the slot in which the server of a method keeps the mean of all clients' states.
var meanSlots = map[fedopt.Method]string{fedopt.Scaffold: "c", fedopt.FedDyn: "h"}

// growMean makes the server's mean over the given number of clients' states cover all clients of the job. The appended
// clients begin with a state of zero. The methods never correct an error in that mean, so it would bias the model.
func (f *federation) growMean(before int) {
	slot, now := meanSlots[f.o.Method], f.pipe.Spec.Federated.Clients
	if slot == "" || now == before {
		return
	}
	mean := f.run.Slot(slot)
	for i, x := range mean {
		mean[i] = float32(float64(x) * float64(before) / float64(now))
	}
	f.run.SetSlot(slot, mean)
}

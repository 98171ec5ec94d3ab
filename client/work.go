package client

import (
	"slices"
	"time"

	"tributary/optim"
)

// Work is what a worker computes next: what Roles say, at Params, for every
// rank in Ranks. Params and Prev are read only and valid until the next Take.
type Work struct {
	// Step is the step of the protocol: one phase of an update.
	Step    uint64
	Version uint64
	Params  []float32
	// Prev are the parameters of the version before, in steps whose roles have
	// optim.GradPrev.
	Prev []float32
	// Shadow is the reference or target model, for a caller that passes work on: Pull leaves
	// it nil, and [Worker.Beside] fetches it.
	Shadow []float32
	Ranks  []int
	// Roles are what a contribution carries; Update is the number of the update
	// from 1, and Phase the phase of it. Contributions to all phases of an
	// update are taken on the same examples.
	Roles  []optim.Role
	Update uint64
	Phase  int
	// Gained lists those of Ranks that this worker did not compute the step
	// before: it took them over, or the job was rewound. A worker with state
	// of its own loads it for them.
	Gained []int
	// Clients are those of a federated job that take Ranks in this round; where all
	// clients take part in every round they are the ranks themselves.
	Clients []int
	// First says that the first rank that the step is asked of is among Ranks: one worker
	// does what is to be done once, as to evaluate the model.
	First bool
}

// Client is the client that takes one of the ranks of w.
func (w *Work) Client(rank int) int { return w.Clients[slices.Index(w.Ranks, rank)] }

// Take returns the next work that is ready. Ranks handed out before and not
// pushed are handed out again.
func (s *Session) Take(now time.Duration) (Work, bool) {
	if s.plan == nil || s.err != nil {
		return Work{}, false
	}
	for i := range s.vers {
		s.vers[i].lent = false
	}
	s.forgetGone()
	var w Work
	for _, r := range s.sortedRanks() {
		r.issued = false
		s.skip(r)
		v, ok := s.ready(r)
		if !ok || !s.fed(r) || len(w.Ranks) > 0 && (r.next != w.Step || v.v != w.Version) {
			continue
		}
		if len(w.Ranks) == 0 {
			w.Step, w.Version, w.Params = r.next, v.v, v.data
			w.Roles, w.Update, w.Phase = s.plan.Roles(r.next), s.plan.Update(r.next), s.plan.Phase(r.next)
			v.lent = true
			if s.plan.WantsPrev(r.next) {
				prev := s.held(v.v - 1)
				w.Prev, prev.lent = prev.data, true
			}
		}
		r.issued = true
		w.Ranks, w.Clients = append(w.Ranks, r.rank), append(w.Clients, s.client(r.rank))
		if !r.own {
			w.Gained = append(w.Gained, r.rank)
		}
	}
	if len(w.Ranks) == 0 {
		return w, false
	}
	w.First = slices.Contains(w.Ranks, s.first())
	s.worked = true
	s.buffers.took(&w, s.async(), s.flight)
	return w, true
}

func (s *Session) sortedRanks() []*rankState {
	rs := make([]*rankState, 0, len(s.ranks))
	for _, r := range s.ranks {
		rs = append(rs, r)
	}
	slices.SortFunc(rs, func(a, b *rankState) int { return a.rank - b.rank })
	return rs
}

// ready returns the parameters on which rank r can compute its next step.
func (s *Session) ready(r *rankState) (*version, bool) {
	if !s.asked(r) || !r.known || r.next >= s.plan.Steps || s.led.Stopped && r.next >= s.led.StopAt || s.led.Finished || s.led.Halted {
		return nil, false
	}
	if s.async() {
		v := &s.vers[0]
		// The version must have been asked for after the rank's last push.
		return v, v.used && v.left == 0 && !s.stale(v) && !s.flying(r.rank)
	}
	want := s.wants(r)
	var best *version
	for i := range s.vers {
		v := &s.vers[i]
		if v.used && v.left == 0 && (v.v == want || !s.plan.Pinned && v.v > want) && v.v <= r.next && (best == nil || v.v > best.v) {
			best = v
		}
	}
	if best != nil && s.plan.WantsPrev(r.next) && s.held(best.v-1) == nil {
		return nil, false
	}
	return best, best != nil
}

// held is version v if all of it is here, else nil.
func (s *Session) held(v uint64) *version {
	if x := &s.vers[v%uint64(len(s.vers))]; x.used && x.v == v && x.left == 0 {
		return x
	}
	return nil
}

// wants is the lowest version rank r may compute its next step on.
func (s *Session) wants(r *rankState) uint64 {
	n := uint64(s.plan.Staleness)
	return r.next - min(n, r.next)
}

func (s *Session) flying(rank int) bool {
	return slices.ContainsFunc(s.flight, func(c *contribution) bool { return c.Rank == rank })
}

package client

import (
	"cmp"
	"slices"
)

// openPulls allocates the ring of versions once the plan is known.
func (s *Session) openPulls() {
	keep := 1 // as many as a shard keeps: two ranks served here may be that far apart
	if !s.async() {
		keep = 2*s.plan.Staleness + 2 + len(s.plan.Rule.Phases) - 1 + s.plan.Rule.History()
	}
	l := s.plan.Layout
	s.dest.mu.Lock()
	defer s.dest.mu.Unlock()
	s.dest.job, s.dest.submission, s.dest.layout, s.dest.async = s.cfg.Job, s.submission.id, l, s.async()
	for range keep {
		x := newLanding(s.cfg.Alloc(l.P), l.Chunks())
		s.dest.landings = append(s.dest.landings, x)
		s.vers = append(s.vers, version{landing: x})
	}
}

// resetPulls forgets all versions and downloads for a new timeline. What the application reads stays lent.
func (s *Session) resetPulls() {
	for i := range s.vers {
		s.vers[i].used = false
	}
	s.eval = evaluation{}
	s.wholeAt = 0
	s.expireLatest()
}

// expireLatest makes the parameters that an asynchronous job has requested so far stale.
func (s *Session) expireLatest() { s.lastPush = s.nextSeq() }

// endLoans records that the application reads no version any more.
func (s *Session) endLoans() {
	for i := range s.vers {
		s.vers[i].lent = false
	}
}

// dropIncomplete gives up the versions that have not arrived completely. The download for an evaluation stays, because
// it would begin again at once and be refused again. The decisions that this worker has yet to receive end that
// evaluation.
func (s *Session) dropIncomplete() {
	model, due := s.enrolled.dueEvaluation()
	for i := range s.vers {
		if v := &s.vers[i]; v.left > 0 && (!due || v.v != model.Step) {
			v.used = false
		}
	}
}

// wantVersions assigns a buffer to each parameter version that a rank needs next. If two versions need the same buffer,
// the lower step gets it, because the other cannot commit first.
func (s *Session) wantVersions() {
	s.wantEvaluation()
	ranks := s.ranks.sorted()
	slices.SortStableFunc(ranks, func(a, b *rankState) int { return cmp.Compare(a.next, b.next) })
	for i, r := range ranks {
		if !s.ranks.isDue(r) {
			continue
		}
		if s.plan.HasRegisteredClients() && !s.ranks.asked(r) {
			continue // The next round may not invite this client.
		}
		s.ranks.noteServing(r.next)
		want := s.wants(r)
		if s.plan.WantsPrev(r.next) && s.held(want-1) == nil {
			s.wantPrev(want - 1)
		}
		if slices.ContainsFunc(ranks[:i], func(q *rankState) bool { return s.claims(q, want) }) {
			continue
		}
		if _, ok := s.ready(r); ok {
			continue
		}
		v := &s.vers[want%uint64(len(s.vers))]
		if v.used && v.v == want {
			v.broadcast = v.broadcast && s.plan.Broadcast
			s.askIfMissed(v)
			continue
		}
		if v.lent || v.used && v.v < want && s.wanted(v.v) {
			continue // the rank that is further behind goes first
		}
		// In a broadcast job the next version arrives without a request. An already published version must be pulled.
		s.assign(v, want, !s.plan.Broadcast || !s.inStep(want))
		s.askIfMissed(v)
	}
}

// wantPrev starts pulling version v, the predecessor of the version that a rank computes on, unless its buffer is busy.
// A worker that computed the previous step already has it.
func (s *Session) wantPrev(v uint64) {
	x := &s.vers[v%uint64(len(s.vers))]
	if x.lent || x.used && x.v == v && !x.broadcast || x.used && x.v > v {
		return
	}
	if x.used && x.v == v {
		x.broadcast = false
		return
	}
	s.assign(x, v, true)
}

// claims reports whether rank r needs the buffer of version v for another version.
func (s *Session) claims(r *rankState, v uint64) bool {
	if !s.ranks.isDue(r) {
		return false
	}
	want, n := s.wants(r), uint64(len(s.vers))
	return want != v && want%n == v%n
}

// wanted reports whether any rank needs version n for its next step.
func (s *Session) wanted(n uint64) bool {
	for _, r := range s.ranks.served {
		if s.ranks.isDue(r) && (s.wants(r) == n || s.plan.WantsPrev(r.next) && s.wants(r) == n+1) {
			return true
		}
	}
	return false
}

// inStep reports whether the session has all of version v−1, so that it can expect v by broadcast.
func (s *Session) inStep(v uint64) bool {
	for i := range s.vers {
		if x := &s.vers[i]; x.used && x.left == 0 && x.v+1 == v {
			return true
		}
	}
	return false
}

// wantLatest starts pulling the latest parameters in an asynchronous job, unless their buffer is busy.
func (s *Session) wantLatest() {
	v := &s.vers[0]
	if busy := v.lent || v.used && (v.left > 0 || !s.stale(v)); !busy {
		s.assign(v, s.nextSeq(), true)
	}
}

// stale reports whether the session has pushed a contribution since it requested v.
func (s *Session) stale(v *version) bool { return v.v < s.lastPush }

// held returns the buffer of version v if the version is complete, and nil otherwise.
func (s *Session) held(v uint64) *version {
	if x := &s.vers[v%uint64(len(s.vers))]; x.used && x.v == v && x.left == 0 {
		return x
	}
	return nil
}

// wants returns the oldest parameter version on which r may compute its next step.
func (s *Session) wants(r *rankState) uint64 {
	n := uint64(s.plan.Staleness)
	return r.next - min(n, r.next)
}

package client

import (
	"slices"
	"time"

	"tributary/internal/base/packed"
)

// pulls receives the versions of the parameters that the ranks need, and lends them to the application.
type pulls struct {
	*core
	enrolled *registration
	ranks    *rankSet

	vers     []version
	dest     destinations // the memory that receives vers
	eval     evaluation
	pace     time.Duration // estimated time between two complete versions
	wholeAt  time.Duration // when the last version became complete
	lastPush uint64        // in an asynchronous job, parameters requested before this seq are stale
	claimed  uint64        // the latest version for which the session has pushed claims

	unrounded bool           // see [Worker.PullFloat32]
	format    *packed.Format // of the versions that it begins to receive
}

// open allocates the ring of versions once the plan is known.
func (p *pulls) open() {
	keep := 1 // as many as a shard keeps: two ranks served here may be that far apart
	if !p.async() {
		keep = 2*p.plan.Staleness + 2 + len(p.plan.Rule.Phases) - 1 + p.plan.Rule.History()
	}
	if p.cfg.Packed {
		p.format = p.plan.Packing
	}
	l := p.plan.Layout
	p.dest.mu.Lock()
	defer p.dest.mu.Unlock()
	p.dest.job, p.dest.submission, p.dest.layout, p.dest.async = p.cfg.Job, p.submission.id, l, p.async()
	for range keep {
		x := newLanding(p.allocate(), l.Chunks())
		p.dest.landings = append(p.dest.landings, x)
		p.vers = append(p.vers, version{landing: x})
	}
}

// allocate returns the memory for a version.
func (p *pulls) allocate() packed.Vector {
	return p.format.Over(p.cfg.Alloc(p.format.Words(p.plan.Layout.P)))
}

// reset forgets all versions and downloads for a new timeline. What the application reads stays lent.
func (p *pulls) reset() {
	for i := range p.vers {
		p.vers[i].used = false
	}
	p.eval = evaluation{}
	p.wholeAt = 0
	p.claimed = 0
	p.expireLatest()
}

// expireLatest makes the parameters that an asynchronous job has requested so far stale.
func (p *pulls) expireLatest() { p.lastPush = p.nextSeq() }

// endLoans records that the application reads no version any more.
func (p *pulls) endLoans() {
	for i := range p.vers {
		p.vers[i].lent = false
	}
}

// dropIncomplete gives up the versions that have not arrived completely. The download for an evaluation stays, because
// it would begin again at once and be refused again. The decisions that this worker has yet to receive end that
// evaluation.
func (p *pulls) dropIncomplete() {
	model, due := p.enrolled.dueEvaluation()
	for i := range p.vers {
		if v := &p.vers[i]; v.left > 0 && (!due || v.v != model.Step) {
			v.used = false
		}
	}
}

// wantVersions assigns a buffer to each parameter version that a rank needs next. If two versions need the same buffer,
// the lower step gets it, because the other cannot commit first.
func (p *pulls) wantVersions() {
	p.wantEvaluation()
	p.wantAnnounced()
	due := p.ranks.dueSteps()
	for i, s := range due {
		if p.plan.HasRegisteredClients() && !p.ranks.isAskedAt(s.next) {
			continue // The next round may not invite this client.
		}
		p.ranks.noteServing(s.next)
		want := p.wants(s.next)
		if p.plan.WantsPrev(s.next) && p.held(want-1) == nil {
			p.wantPrev(want - 1)
		}
		if slices.ContainsFunc(due[:i], func(q idleStep) bool { return p.claims(q.next, want) }) {
			continue
		}
		if _, ok := p.readyAt(s.next); ok {
			continue
		}
		v := &p.vers[want%uint64(len(p.vers))]
		if v.used && v.v == want {
			v.broadcast = v.broadcast && p.arrivesUnasked(want)
			p.askIfMissed(v)
			continue
		}
		if v.isLent() || v.used && v.v < want && p.wanted(v.v) {
			continue // the rank that is further behind goes first
		}
		// In a broadcast job the next version arrives without a request. An already published version must be pulled.
		p.assign(v, want, !p.arrivesUnasked(want) || !p.inStep(want))
		p.askIfMissed(v)
	}
}

// wantPrev starts pulling version v, the predecessor of the version that a rank computes on, unless its buffer is busy.
// A worker that computed the previous step already has it.
func (p *pulls) wantPrev(v uint64) {
	x := &p.vers[v%uint64(len(p.vers))]
	if x.isLent() || x.used && x.v == v && !x.broadcast || x.used && x.v > v {
		return
	}
	if x.used && x.v == v {
		x.broadcast = false
		return
	}
	p.assign(x, v, true)
}

// claims reports whether the given step needs the buffer of version v for another version.
func (p *pulls) claims(step, v uint64) bool {
	want, n := p.wants(step), uint64(len(p.vers))
	return want != v && want%n == v%n
}

// wanted reports whether any rank needs version n for its next step.
func (p *pulls) wanted(n uint64) bool {
	return slices.ContainsFunc(p.ranks.dueSteps(), func(s idleStep) bool {
		return p.wants(s.next) == n || p.plan.WantsPrev(s.next) && p.wants(s.next) == n+1
	})
}

// inStep reports whether the session has all of version v−1, so that it can expect v by broadcast.
func (p *pulls) inStep(v uint64) bool {
	for i := range p.vers {
		if x := &p.vers[i]; x.isComplete() && x.v+1 == v {
			return true
		}
	}
	return false
}

// wantLatest starts pulling the latest parameters in an asynchronous job, unless their buffer is busy.
func (p *pulls) wantLatest() {
	v := &p.vers[0]
	if busy := v.isLent() || v.used && (v.left > 0 || !p.stale(v)); !busy {
		p.assign(v, p.nextSeq(), true)
	}
}

// stale reports whether the session has pushed a contribution since it requested v.
func (p *pulls) stale(v *version) bool { return v.v < p.lastPush }

// held returns the buffer of version v if the version is complete, and nil otherwise.
func (p *pulls) held(v uint64) *version {
	if x := &p.vers[v%uint64(len(p.vers))]; x.isComplete() && x.v == v {
		return x
	}
	return nil
}

// wants returns the oldest parameter version on which the given step may be computed.
func (p *pulls) wants(step uint64) uint64 { return step - min(uint64(p.plan.Staleness), step) }

// inTheWayOf returns the version that occupies the buffer which r's next version needs, or nil.
func (p *pulls) inTheWayOf(r *rankState) *version {
	want := p.wants(r.next)
	if v := &p.vers[want%uint64(len(p.vers))]; !v.used || v.v != want {
		return v
	}
	return nil
}

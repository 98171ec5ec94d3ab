package client

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
)

// Learner is the pure state machine with which a [Session] takes part in a DiLoCo job with fragments. The application
// owns its parameters. Before each inner step it calls [Learner.Due] and passes the due fragments to
// [Learner.Exchange]; after each it calls [Learner.Stepped]. Transfers run while it computes. [Worker.Learn] implements
// this loop.
type Learner struct {
	// Overlap is the number of inner steps that the learner may take after sending an update before it waits for the
	// round's commit. The default is negative, which means that it never waits.
	Overlap int
	// Source, unless 0, is a checksum that identifies the learner's data, such as a checksum of its first gradient.
	// Servers warn if two learners have the same one. Without it they compare the updates.
	Source uint32

	s     *Session
	run   uint64 // the first incarnation of this process
	state LearnerState
	sent  []float32 // the parameters as the servers decode them from the last updates
	pacer round.Pacer
	link  link
	up    uplink
	down  downlink

	started  bool   // the application has all fragments, and streams
	leaving  bool   // Drain was called
	leavesAt uint64 // when leaving, only updates for earlier rounds are sent
	previous Effort // the totals before the last inner step

	pace                 protocol.Pace
	began, resumed, told time.Duration // start of training, start of the inner step, last report to the coordinator
}

// Due describes what a learner must do before its next inner step.
type Due struct {
	Fragments []int          // the fragments to pass to [Learner.Exchange]
	Wait      bool           // if Fragments is empty: do not step yet, and call Due again later
	Streams   ledger.Streams // the data streams that the next inner step reads
	Rounds    uint64         // the number of committed rounds
}

func newLearner(s *Session) *Learner {
	p := s.plan
	l := &Learner{Overlap: -1, s: s, sent: make([]float32, p.Layout.P), pacer: round.Pacer{Every: p.DiLoCo.Every, Fragments: p.Phases, Rounds: p.Steps}}
	l.state.Fragments = make([]FragmentState, p.Phases)
	l.link.s, l.up.link = s.core, &l.link
	l.down = downlink{link: &l.link, shared: make([]float32, p.Layout.P), scratch: make([]float32, p.Layout.ChunkLen)}
	l.restart()
	return l
}

// Learner returns the session's learner; nil before it has joined, and in a job without fragments.
func (s *Session) Learner() *Learner { return s.learner }

// restart resets the learner's transfers for a new timeline. The application keeps training until its fragments are
// replaced.
func (l *Learner) restart() {
	for _, u := range l.up.uploads {
		l.pace.Lost += l.share(u.steps)
	}
	l.up.uploads = nil
	l.s.divide()
	l.link.restart()
	l.down.restart()
	l.pacer.Restart(l.s.led.Next)
}

// share converts a number of inner steps on one fragment to the equivalent number on the whole model.
func (l *Learner) share(steps uint64) float64 { return float64(steps) / float64(l.s.plan.Phases) }

// handle processes a message from a shard's current owner.
func (l *Learner) handle(m *wire.Message) {
	switch {
	case m.Kind == wire.Commit:
		l.down.take(m)
	case m.Kind == wire.Kept && m.Run == l.run:
		if u := l.up.kept(m); u != nil {
			l.uploaded(u)
		}
	case m.Kind == wire.Echo:
		l.link.echoed(m)
	}
}

// uploaded updates the upload time estimates after u has ended, completely or not.
func (l *Learner) uploaded(u *upload) {
	l.pacer.Uploaded(u.called, u.share())
	l.pace.Upload = recent(l.pace.Upload, (l.s.now-u.began).Seconds()/max(u.share(), 1/float64(len(u.parts))))
}

// recent updates the estimate old with the sample x. The estimate rises to a larger sample at once and falls slowly.
func recent(old, x float64) float64 { return max(x, old+(x-old)/4, 1e-9) }

func (l *Learner) decided(d *ledger.Decision) {
	if d.Kind == ledger.Begin {
		l.restart()
	}
	l.pacer.Opened(l.s.led.Next)
	l.up.uploads = slices.DeleteFunc(l.up.uploads, func(u *upload) bool {
		if u.round >= l.s.led.Next {
			return false
		}
		unfinished := u.left > 0
		if d.Kind == ledger.Close && d.Step == u.round && slices.Contains(d.Ranks, ledger.Member{Worker: l.s.cfg.Worker, Incarnation: l.run}) {
			l.pace.Counted, u.left = l.pace.Counted+l.share(u.steps), 0
			l.state.recorded(l.run, u.actions)
		} else {
			l.pace.Lost += l.share(u.steps)
		}
		if unfinished {
			l.uploaded(u)
		}
		return true
	})
}

// advance sends all messages that can be sent now. Requests for commits go first, because they are small.
func (l *Learner) advance() {
	if l.run == 0 {
		l.run = l.s.inc
	}
	if l.s.led.Finished {
		return
	}
	l.down.advance()
	l.up.advance(l.pace.Upload)
	l.link.probe()
	if l.pace.Steps > 0 && l.s.now-l.told >= 5*l.s.cfg.Retry {
		l.call()
	}
}

// call reports to the coordinator which rounds the learner considers due, and its speed statistics.
func (l *Learner) call() {
	s := l.s
	l.pace.Sent, l.pace.Received, l.told = float64(s.stats.BytesOut), float64(s.stats.BytesIn), s.now
	l.pace.Seconds = (s.now - l.began).Seconds()
	h := s.header(wire.Call)
	h.Step, h.Run = l.pacer.Called(), l.run
	s.toCoord(h, l.pace.Encode())
}

// Stepped records one inner step over the given number of tokens or examples, and returns the messages to send. loss
// may be 0.
func (l *Learner) Stepped(tokens uint64, loss float64, now time.Duration) []Out {
	l.s.beginCall(now)
	l.previous = l.state.Effort
	l.state.add(tokens, loss)
	p, took := &l.pace, (now - l.resumed).Seconds()
	p.Steps, p.Tokens, p.Busy, p.Step = p.Steps+1, p.Tokens+float64(tokens), p.Busy+took, recent(p.Step, took)
	if l.resumed = now; l.pacer.Stepped() || p.Steps == 1 {
		l.call()
	}
	return l.s.outs
}

// Drain makes all fragments with unsent inner steps due. The learner then waits until the servers have them, or until
// uploads make no progress for a minute or the duration of an upload, whichever is longer.
func (l *Learner) Drain() { l.leaving, l.leavesAt, l.link.moved = true, l.pacer.End(), l.s.now }

// streams returns the data streams (ranks) that the next inner step reads, with their positions.
func (l *Learner) streams() ledger.Streams {
	return l.state.Streams.After(l.state.Steps - l.state.ReadFrom)
}

// fresh reports whether the downloaded global copy of fragment q is newer than the application's copy.
func (l *Learner) fresh(q int) bool {
	v, ok := l.down.version(q)
	f := &l.state.Fragments[q]
	return ok && (!f.checked || f.Timeline != l.s.led.Timeline || f.Version != v)
}

// readiness returns whether the learner could send an update for round t after applying all downloaded commits.
func (l *Learner) readiness(t uint64) round.Readiness {
	q := l.s.plan.FragmentOf(t)
	f := &l.state.Fragments[q]
	switch v, ok := l.down.version(q); {
	case !ok || v != t/l.s.plan.Phases:
		return round.Stale
	case f.Sent && !l.fresh(q):
		return round.Sent
	case f.From.Steps == l.state.Steps:
		return round.Untrained
	}
	return round.Trained
}

// rounds returns the rounds for which the learner should send updates now.
func (l *Learner) rounds() []uint64 {
	switch {
	case !l.started:
		return nil
	case l.leaving:
		return l.pacer.Ready(l.readiness, l.leavesAt)
	case l.up.busy():
		return nil
	}
	return l.pacer.Choose(l.readiness, l.awaitsCommit())
}

// awaitsCommit reports whether the learner must wait for a commit, because it has taken Overlap inner steps since it
// sent an update for a round that is due.
func (l *Learner) awaitsCommit() bool {
	for q, f := range l.state.Fragments {
		if l.Overlap >= 0 && f.Sent && l.state.Steps-f.From.Steps >= uint64(l.Overlap) && f.Version*l.s.plan.Phases+uint64(q) < l.pacer.Called() {
			return true
		}
	}
	return false
}

// Due returns what the application must do before its next inner step.
func (l *Learner) Due(now time.Duration) Due {
	var d Due
	for q := range l.state.Fragments {
		if l.fresh(q) {
			d.Fragments = append(d.Fragments, q)
		}
	}
	whole := !slices.ContainsFunc(l.state.Fragments, func(f FragmentState) bool { return !f.checked })
	// A resumed learner keeps the positions of its saved streams while it waits for its ranks.
	if whole && (!l.started || len(l.state.Streams) == 0) && len(l.assigned()) > 0 {
		l.takeStreams()
		if !l.started {
			l.started, l.began = true, now
			l.pacer.Start()
		}
	}
	for _, t := range l.rounds() {
		if q := l.s.plan.FragmentOf(t); !slices.Contains(d.Fragments, q) {
			d.Fragments = append(d.Fragments, q)
		}
	}
	d.Wait, d.Streams, d.Rounds, l.resumed = l.waiting() != "", l.streams(), l.s.led.Next, now
	return d
}

// waiting describes what blocks the learner's next inner step or its departure. It returns "" if nothing does.
func (l *Learner) waiting() string {
	switch led := &l.s.led; {
	case l.leaving:
		stalled := (l.s.now - l.link.moved).Seconds() > max(60, l.pace.Upload)
		if l.started && !stalled && len(l.assigned()) > 0 && l.hasPendingUpdates() {
			return "waiting for the servers to take the last updates"
		}
	case led.Next >= l.s.plan.Steps || led.Stopped && led.Next >= led.StopAt:
		return "waiting for the job's last checkpoint"
	case !l.started && l.down.behind():
		return fmt.Sprintf("waiting for the model: %.1f of %.1f MB received", float64(l.s.stats.BytesIn)/1e6, float64(4*l.s.plan.Layout.P)/1e6)
	case !l.started || len(l.state.Streams) == 0:
		return whyNoStream(led.Ranks)
	case l.awaitsCommit():
		return fmt.Sprintf("waiting for a commit, as overlap = %d says", l.Overlap)
	}
	return ""
}

// whyNoStream returns a message that explains why the rank assignment gives this learner no data stream.
func whyNoStream(view []ledger.Member) string {
	holders := map[string]bool{}
	for _, m := range view {
		holders[m.Worker] = true
	}
	if delete(holders, ""); len(view) == 0 || len(holders) < len(view) {
		return "waiting for the coordinator to divide the data streams"
	}
	return fmt.Sprintf("waiting for a data stream: all %d are with other learners, and a job with more ranks takes more: ranks=%[1]d is the limit", len(view))
}

// hasPendingUpdates reports whether a draining learner is still uploading an update, or needs a commit before it can
// send one.
func (l *Learner) hasPendingUpdates() bool {
	for t := l.s.led.Next; t < min(l.leavesAt, l.pacer.End()); t++ {
		if l.readiness(t) == round.Stale {
			return true
		}
	}
	return l.up.busy()
}

// Exchange merges new commits into the given fragments of x, the application's parameters, and creates the updates that
// are due for them. It touches no other fragment. It returns the fragments that it changed and the messages to send.
func (l *Learner) Exchange(x []float32, fragments []int, now time.Duration) (changed []int, outs []Out, err error) {
	s := l.s
	s.beginCall(now)
	if len(x) != s.plan.Layout.P {
		return nil, nil, fmt.Errorf("%d parameters, want %d: %w", len(x), s.plan.Layout.P, wire.ErrBadShape)
	}
	for q := range l.state.Fragments {
		if slices.Contains(fragments, q) && l.fresh(q) {
			l.apply(x, q)
			changed = append(changed, q)
		}
	}
	if len(changed) > 0 && l.started {
		l.takeStreams()
	}
	for _, t := range l.rounds() {
		if slices.Contains(fragments, s.plan.FragmentOf(t)) && s.err == nil {
			s.err = l.send(x, t)
		}
	}
	s.advance()
	return changed, s.outs, s.err
}

// apply merges the downloaded global copy of fragment q into x, or overwrites the fragment at the start of a timeline.
func (l *Learner) apply(x []float32, q int) {
	f, timeline := &l.state.Fragments[q], l.s.led.Timeline
	v, _ := l.down.version(q)
	if f.Timeline == timeline && f.Version == v && !f.Sent { // restored from a saved state, and still current
		f.checked = true
		return
	}
	do, from := ledger.Merge, f.From
	if !l.started || f.Timeline != timeline {
		do, from = ledger.Load, l.state.Effort
	} else if !f.Sent && from.Steps < l.previous.Steps { // the commit came during the last step
		from = l.previous
	}
	for c, r := range l.s.plan.ChunksOf(q) {
		switch own, shared := x[r.Lo:r.Hi], l.down.shared[r.Lo:r.Hi]; {
		case do == ledger.Load:
			copy(own, shared)
		case f.Sent:
			l.s.plan.Merge(c, own, shared, l.sent[r.Lo:r.Hi])
		default:
			l.s.plan.Merge(c, own, shared, nil)
		}
	}
	if l.started {
		l.pace.Lost += l.share(from.Steps - f.From.Steps)
	}
	*f = FragmentState{Timeline: timeline, Version: v, From: from, checked: true}
	l.state.note(ledger.Action{Do: do, Timeline: timeline, Fragment: q, Version: v})
}

// send encodes the update for round t from the parameters x and queues it for upload.
func (l *Learner) send(x []float32, t uint64) error {
	p, st := l.s.plan, &l.state
	q := p.FragmentOf(t)
	f := &st.Fragments[q]
	steps, tokens := st.Steps-f.From.Steps, st.Tokens-f.From.Tokens
	u := &upload{round: t, run: l.run, steps: steps, weight: protocol.UpdateWeight(tokens, steps), loss: (st.Loss - f.From.Loss) / float64(max(steps, 1)),
		began: l.s.now, called: l.pacer.Called()}
	for c, r := range p.ChunksOf(q) {
		payload, bad := p.EncodeUpdate(c, t, l.run, x[r.Lo:r.Hi], l.down.shared[r.Lo:r.Hi], l.sent[r.Lo:r.Hi])
		if bad >= 0 {
			return fmt.Errorf("%w: tensor %q is not finite after inner step %d; the job continues without it: lower the inner learning rate",
				ErrDiverged, p.Layout.Find(r.Lo+bad).Name, st.Steps)
		}
		u.parts = append(u.parts, part{chunk: c, payload: payload, source: cmp.Or(l.Source, sourceChecksum(p.Push, x[r.Lo:r.Hi]))})
	}
	f.Sent, f.From = true, st.Effort
	st.note(ledger.Action{Do: ledger.Send, Timeline: f.Timeline, Fragment: q, Version: f.Version, Run: l.run})
	offer := ledger.Offer{Update: ledger.Update{Steps: steps, Tokens: tokens, Journal: st.Journal}, Streams: l.streams()}
	u.parts = append(u.parts, part{chunk: p.Layout.Chunks(), payload: offer.Encode()})
	u.left, u.actions = len(u.parts), offer.First+uint64(len(offer.Actions))
	l.up.uploads = append(l.up.uploads, u)
	l.s.stats.Pushed++
	return nil
}

// assigned returns the data streams that the rank assignment gives to this process, at their recorded positions.
func (l *Learner) assigned() (streams ledger.Streams) {
	for r, m := range l.s.led.Ranks {
		if m.Worker == l.s.cfg.Worker && l.run != 0 && l.run <= m.Incarnation && m.Incarnation <= l.s.joining.topInc {
			streams = append(streams, [2]uint64{uint64(r), l.s.led.Position(r)})
		}
	}
	return streams
}

// takeStreams switches the application to the assigned data streams. It never moves a stream's position backwards.
func (l *Learner) takeStreams() {
	streams, had := l.assigned(), l.streams()
	for i, s := range streams {
		if j := slices.IndexFunc(had, func(h [2]uint64) bool { return h[0] == s[0] }); j >= 0 {
			streams[i][1] = max(s[1], had[j][1])
		}
	}
	if slices.Equal(streams, had) {
		return
	}
	l.state.Streams, l.state.ReadFrom = streams, l.state.Steps
	l.state.note(ledger.Action{Do: ledger.Read, Streams: streams})
}

package coord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
)

// learners is the part of a coordinator that runs the rounds of a job with fragments, whose workers (learners) train
// locally and synchronize one model fragment per round.
type learners struct {
	*core
	workers *workerSet
	stop    *stopping

	calls  round.Calls
	offers map[ledger.Member]*offered // for the open round
	known  map[string]*learner
	former tally // totals of the learners that were removed from known
}

// offered is a learner's update, with the set of shards that have received it completely.
type offered struct {
	*ledger.Offer
	bytes  int
	shards map[uint32]bool
}

func newLearners(c *core, workers *workerSet, stop *stopping) *learners {
	return &learners{core: c, workers: workers, stop: stop,
		calls:  round.Calls{Patience: c.cfg.Patience, Fragments: c.cfg.Closing.Fragments},
		offers: map[ledger.Member]*offered{}, known: map[string]*learner{}}
}

// reset discards the calls and updates of the open round. l may be nil.
func (l *learners) reset() {
	if l != nil {
		l.calls.Restart(l.led.Next)
		clear(l.offers)
	}
}

// delay extends the deadline of the open round by the excused time. l may be nil.
func (l *learners) delay(excused time.Duration) {
	if l != nil {
		l.calls.Delay(excused)
	}
}

// handle processes a learner's Call message or a shard's Offered message, and ignores all others.
func (l *learners) handle(m *wire.Message, now time.Duration) {
	switch led := &l.led; {
	case m.Timeline != led.Timeline:
	case m.Kind == wire.Call:
		l.handleCall(m, now)
	case m.Kind == wire.Offered && int(m.Shard) < len(led.Epochs) && m.Epoch == led.Epochs[m.Shard]:
		l.handleOffered(m)
	}
}

// handleCall handles a learner's request to start a round, and records the learner's pace. It broadcasts a new call to all
// learners; if the sender is behind, it sends only the sender the latest call.
func (l *learners) handleCall(m *wire.Message, now time.Duration) {
	pace, ok := protocol.DecodePace(m.Tail)
	if !ok || !l.workers.knowsSender(m) {
		return
	}
	x := l.learner(m.Worker, m.Run)
	if pace.Steps != x.pace.Steps {
		x.stepped = now
	}
	x.pace = pace
	o := Out{Kind: ToWorker, Worker: m.Worker, H: l.header(wire.Call)}
	if l.calls.Call(m.Step, now) {
		o.Kind = ToAll
	} else if m.Step >= l.calls.Called() {
		return
	}
	o.H.Step = l.calls.Called()
	l.output(o)
}

func (l *learners) handleOffered(m *wire.Message) {
	if m.Code != wire.OK {
		l.learner(m.Worker, m.Run).drop(m.Step, m.Text)
		return
	}
	if m.Step != l.led.Next || !m.Sound() {
		return
	}
	by := ledger.Member{Worker: m.Worker, Incarnation: m.Run}
	if l.offers[by] == nil {
		l.offers[by] = &offered{shards: map[uint32]bool{}}
	}
	x := l.offers[by]
	if m.Shard == 0 && x.Offer == nil {
		offer, err := ledger.DecodeOffer(m.Tail, l.cfg.Ranks)
		if err != nil {
			return
		}
		x.Offer = offer
		x.bytes = len(offer.Encode())
	}
	x.shards[m.Shard] = true
}

// arrived returns the learners whose updates all shards have received, the oldest process first.
func (l *learners) arrived() []ledger.Member {
	whole := slices.DeleteFunc(slices.Collect(maps.Keys(l.offers)), func(m ledger.Member) bool { return !l.has(m) })
	slices.SortFunc(whole, func(a, b ledger.Member) int {
		return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Worker, b.Worker))
	})
	return whole
}

func (l *learners) has(m ledger.Member) bool {
	x := l.offers[m]
	return x != nil && len(x.shards) == len(l.led.Epochs)
}

// attendees returns the round status and the names of the live learners that have data streams (ranks).
func (l *learners) attendees() (live []round.Attendee, names []string) {
	for _, m := range l.workers.alive() {
		if len(l.ranksOf()[m]) == 0 {
			continue
		}
		var a round.Attendee
		if x := l.known[m.Worker]; x != nil {
			a = round.Attendee{Arrived: l.has(ledger.Member{Worker: m.Worker, Incarnation: x.run}), Needs: x.needs()}
		}
		live, names = append(live, a), append(names, m.Worker)
	}
	return live, names
}

// dueClose returns the decision that closes the open round, or nil if it is not time yet.
func (l *learners) dueClose(now time.Duration) *ledger.Decision {
	led, ranks := &l.led, l.cfg.Ranks
	short := l.stop.cutsRoundsShort()
	if len(l.offers) == 0 && !short || l.stop.ends(led.Next) {
		return nil
	}
	arrived := l.arrived()
	live, _ := l.attendees()
	if at, ok := l.calls.ClosesAt(len(arrived), live, now); !short && (!ok || at > now) {
		return nil
	}
	d, room := &ledger.Decision{Kind: ledger.Close, Step: led.Next, Positions: resize(led.Positions, ranks)}, ledger.MaxOffersBytes
	for _, m := range arrived {
		if x := l.offers[m]; x.bytes <= room && len(d.Ranks) < ranks {
			d.Ranks = append(d.Ranks, m)
			d.Updates = append(d.Updates, x.Update)
			room = room - x.bytes
			for _, s := range x.Streams {
				d.Positions[s[0]] = max(d.Positions[s[0]], s[1])
			}
		}
	}
	return d
}

// applyClose records which learners took part in the round that d closed, and opens the next round.
func (l *learners) applyClose(d *ledger.Decision) {
	l.calls.Closed(l.awake)
	clear(l.offers)
	l.count(d)
}

// rejoinTime is how long a new coordinator waits for the previously assigned learners to rejoin. Without it, the first
// to rejoin would get all ranks.
const rejoinTime = 3 * time.Second

func (l *learners) gathers(now time.Duration) bool {
	return now-l.started < rejoinTime && slices.ContainsFunc(l.led.Ranks, func(m ledger.Member) bool {
		w := l.workers.byName[m.Worker]
		return w == nil || !w.ready && !w.left
	})
}

package coord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
)

// learners is the part of a coordinator that runs the rounds of a job with fragments.
type learners struct {
	c      *Coordinator
	calls  round.Calls
	offers map[ledger.Member]*offered // for the open round
	known  map[string]*learner
	former tally // of learners that are forgotten
}

// offered is an update that some shards hold whole.
type offered struct {
	*ledger.Offer
	bytes  int
	shards map[uint32]bool
}

// newLearners returns nil for a job without fragments.
func newLearners(c *Coordinator) *learners {
	if c.cfg.Closing.Fragments == 0 {
		return nil
	}
	return &learners{c: c, calls: round.Calls{Patience: c.cfg.Patience, Fragments: c.cfg.Closing.Fragments},
		offers: map[ledger.Member]*offered{}, known: map[string]*learner{}}
}

// restart forgets the open round.
func (l *learners) restart() {
	l.calls.Restart(l.c.led.Next)
	clear(l.offers)
}

// handle takes a Call or an Offered, and ignores other messages.
func (l *learners) handle(m *wire.Message, now time.Duration) {
	switch led := &l.c.led; {
	case m.Timeline != led.Timeline:
	case m.Kind == wire.Call:
		l.called(m, now)
	case m.Kind == wire.Offered && int(m.Shard) < len(led.Epochs) && m.Epoch == led.Epochs[m.Shard]:
		l.offered(m)
	}
}

// called tells all learners of a new call, and the sender of one that it has missed.
func (l *learners) called(m *wire.Message, now time.Duration) {
	pace, ok := protocol.DecodePace(m.Tail)
	if w := l.c.workers[m.Worker]; !ok || w == nil || w.inc != m.Incarnation {
		return
	}
	x := l.learner(m.Worker, m.Run)
	if pace.Steps != x.pace.Steps {
		x.stepped = now
	}
	x.pace = pace
	o := Out{Kind: ToWorker, Worker: m.Worker, H: l.c.header(wire.Call)}
	if l.calls.Call(m.Step, now) {
		o.Kind = ToAll
	} else if m.Step >= l.calls.Called() {
		return
	}
	o.H.Step = l.calls.Called()
	l.c.outs = append(l.c.outs, o)
}

func (l *learners) offered(m *wire.Message) {
	if m.Code != wire.OK {
		l.learner(m.Worker, m.Run).drop(m.Step, m.Text)
		return
	}
	if m.Step != l.c.led.Next || !m.Sound() {
		return
	}
	by := ledger.Member{Worker: m.Worker, Incarnation: m.Run}
	if l.offers[by] == nil {
		l.offers[by] = &offered{shards: map[uint32]bool{}}
	}
	x := l.offers[by]
	if m.Shard == 0 && x.Offer == nil {
		offer, err := ledger.DecodeOffer(m.Tail, l.c.cfg.Ranks)
		if err != nil {
			return
		}
		x.Offer, x.bytes = offer, len(offer.Encode())
	}
	x.shards[m.Shard] = true
}

// arrived are the updates that all shards hold, the oldest process first.
func (l *learners) arrived() []ledger.Member {
	whole := slices.DeleteFunc(slices.Collect(maps.Keys(l.offers)), func(m ledger.Member) bool { return !l.has(m) })
	slices.SortFunc(whole, func(a, b ledger.Member) int {
		return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Worker, b.Worker))
	})
	return whole
}

func (l *learners) has(m ledger.Member) bool {
	x := l.offers[m]
	return x != nil && len(x.shards) == len(l.c.led.Epochs)
}

// attendees are the live learners that have streams.
func (l *learners) attendees() (live []round.Attendee, names []string) {
	for _, m := range l.c.alive() {
		if len(l.c.ranksOf()[m]) == 0 {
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

// dueClose drafts the decision that closes the open round, if it is time.
func (l *learners) dueClose(now time.Duration) *ledger.Decision {
	led, ranks := &l.c.led, l.c.cfg.Ranks
	if len(l.offers) == 0 || l.c.ends(led.Next) {
		return nil
	}
	arrived := l.arrived()
	live, _ := l.attendees()
	if at, ok := l.calls.ClosesAt(len(arrived), live, now); !ok || at > now {
		return nil
	}
	d, room := &ledger.Decision{Kind: ledger.Close, Step: led.Next, Positions: resize(led.Positions, ranks)}, ledger.MaxOffersBytes
	for _, m := range arrived {
		if x := l.offers[m]; x.bytes <= room && len(d.Ranks) < ranks {
			d.Ranks, d.Updates, room = append(d.Ranks, m), append(d.Updates, x.Update), room-x.bytes
			for _, s := range x.Streams {
				d.Positions[s[0]] = max(d.Positions[s[0]], s[1])
			}
		}
	}
	return d
}

// closed opens the next round.
func (l *learners) closed(d *ledger.Decision) {
	l.calls.Closed(l.c.awake)
	clear(l.offers)
	l.count(d)
}

// rejoinTime is how long a new coordinator waits for the learners of the last view. Without it the
// first to join again would get the whole batch.
const rejoinTime = 3 * time.Second

func (l *learners) gathers(now time.Duration) bool {
	return now-l.c.started < rejoinTime && slices.ContainsFunc(l.c.led.Ranks, func(m ledger.Member) bool {
		w := l.c.workers[m.Worker]
		return w == nil || !w.ready && !w.left
	})
}

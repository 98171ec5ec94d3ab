package machines

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

const (
	// redialAfter is the pause before a launcher that waits for its start dials a relay again. Others pause for pingEvery.
	redialAfter = 200 * time.Millisecond
	// findWithin is the time in which a new launcher finds those that have started, if there are any.
	findWithin = 3 * time.Second
)

// exchange is the part of an [agreement] that learns the states of the other launchers. It needs no broker, so it works
// before the brokers have a majority and after they have lost it. Each launcher reports to the machines with brokers,
// whose [relay] passes all states on.
type exchange struct {
	links
	cfg      Config
	own      State
	holders  holders
	former   formerHolders
	contacts []contact      // by the place of the relay; one for each of [View.Brokers]
	callers  map[int]string // by the place of the relay; see [exchange.noteCaller]
	relay    relay
	disputes disputes

	isDismissed bool // See dismissal.go.

	heard      side // See [exchange.hear].
	sideUnseen stopwatch
	givingWay  stopwatch

	runUnseen stopwatch // It has seen no launcher that has started.
	lookUpAt  time.Duration
	lookUps   int

	// These fields follow from the others. The slices are replaced, never modified.
	stale bool
	view  View
	hosts List
	noted List // See [Note.Holders].
}

// contact is what a launcher has from one relay.
type contact struct {
	link     *link // nil between two attempts
	host     string
	dialAt   time.Duration
	err      error // why the last link has ended
	reported int   // the value of [State.Changes] that the relay has
	vote     vote
	states   View // nil until the relay has answered
}

func newExchange(cfg Config, own State) exchange {
	x := exchange{cfg: cfg, own: own, holders: holdersOf(cfg.List), former: newFormerHolders(cfg), callers: map[int]string{},
		lookUpAt: pingEvery, stale: true}
	if cfg.Place < maxBrokers {
		x.relay = newRelay(len(cfg.List))
	}
	return x
}

// update changes this launcher's state.
func (x *exchange) update(change func(*State)) {
	change(&x.own)
	x.own.Changes++
	x.stale = true
}

// accept returns the link for a connection that another launcher has made.
func (x *exchange) accept(now time.Duration) *link {
	x.now = now
	l := x.add(link{purpose: inbound})
	x.sendHello(l)
	return l
}

// disconnect ends a link for the given reason.
func (x *exchange) disconnect(l *link, why error, now time.Duration) {
	x.now = now
	if l.closed {
		return
	}
	x.close(l)
	if l.purpose != toRelay {
		return
	}
	pause := pingEvery
	if x.own.Phase == Meeting {
		pause = redialAfter
	}
	if x.callers[l.place] == l.host {
		delete(x.callers, l.place)
	}
	x.contacts[l.place] = contact{host: l.host, err: why, dialAt: l.opened + pause}
	x.stale = true
}

// receive handles a message.
func (x *exchange) receive(l *link, m message, now time.Duration) {
	x.now = now
	if x.isSilent(l) { // This machine was suspended, and the message is old.
		x.disconnect(l, os.ErrDeadlineExceeded, now)
	}
	l.heard = now
	switch {
	case l.closed:
	case m.Hello != nil:
		x.greet(l, *m.Hello)
	case !x.admitsAll(m):
		x.disconnect(l, errOtherSide, now)
	case l.purpose == inbound && m.Report != nil:
		x.relay.report(l, *m.Report)
	case l.purpose == toRelay && m.Vote != "":
		x.noteAnswer(&x.contacts[l.place], m)
	}
}

var errOtherSide = errors.New("it has another run, or another store of this one")

func (x *exchange) admitsAll(m message) bool {
	for _, place := range slices.Sorted(maps.Keys(m.States)) {
		if !x.admits(m.States[place]) {
			return false
		}
	}
	return m.Report == nil || x.admits(*m.Report)
}

func (x *exchange) noteAnswer(c *contact, m message) {
	if c.states == nil {
		c.states = make(View, len(x.holders))
	}
	c.vote = m.Vote
	c.err = nil
	for place, s := range m.States {
		if place >= 0 && place < len(c.states) {
			c.states[place] = s
			x.learn(place, s.holder())
			x.former.observe(place, s)
		}
	}
	x.stale = true
}

// learn makes h the holder of a place, unless a later one is known.
func (x *exchange) learn(place int, h holder) {
	if x.own.hasBeaten(h.Store) && x.side().Trains { // A launcher that has met both sides may still pass these on.
		return
	}
	if old := x.holders[place]; h.follows(old) {
		x.holders[place] = h
		x.former.retire(place, old, x.now)
		x.former.remove(h.Host)
	}
	x.stale = true
}

// learnAll merges the holders in the greeting of a running launcher.
func (x *exchange) learnAll(all holders) {
	x.runUnseen.restart(x.now)
	for place, h := range all {
		x.learn(place, h)
	}
}

func (x *exchange) hello() hello {
	h := hello{Release: x.cfg.Release, List: x.cfg.List, Name: x.cfg.Name(), Job: x.cfg.Job, Age: x.now, Started: x.own.hasStarted(),
		Ends: x.own.Ends() || x.own.Departs, Side: x.side(), Replaces: x.own.waitsAsReplacement() || x.view.Any(State.waitsAsReplacement)}
	h.Dismisses = x.own.Dismisses
	h.Runs = x.own.hasStarted() || x.view.Any(func(s State) bool { return s.hasStarted() && !s.Ends() })
	if h.Runs {
		h.Holders = slices.Clone(x.holders)
	}
	return h
}

func (x *exchange) sendHello(l *link) {
	h := x.hello()
	h.LooksUp = l.purpose == toLookUp || l.purpose == toFormer
	h.ToFormer = l.purpose == toFormer
	l.side = h.Side
	x.send(l, message{Hello: &h})
}

// greet compares this launcher with the one at the other end of l.
func (x *exchange) greet(l *link, other hello) {
	own := x.hello()
	if l.purpose == toFormer || other.ToFormer {
		x.compareSides(own, other)
		x.close(l)
		return
	}
	err := own.difference(other)
	// Both ends judge the same two greetings. This launcher may also have found its side since it sent its own.
	if err == nil && (x.meetsRival(l.side, other) || own.Side.isRivalOf(other.Side)) {
		x.disconnect(l, fmt.Errorf("%s does not fit: %w", other.Name, errOtherSide), x.now)
		return
	}
	if err == nil {
		x.hear(other.Side)
		x.isDismissed = x.isDismissed || other.Dismisses
	}
	if err == nil && len(other.Holders) == len(x.holders) {
		x.learnAll(other.Holders)
	}
	place := slices.Index(other.List, other.Name)
	if err == nil {
		x.noteCaller(place, other)
	}
	switch {
	case l.purpose == toLookUp || other.LooksUp:
		x.close(l)
	case err != nil:
		x.disputes.add(own, other, err, x.now)
		x.disconnect(l, err, x.now)
	case place < 0, l.purpose == toRelay && place != l.place, l.purpose == inbound && !x.hasBroker():
		x.disconnect(l, fmt.Errorf("the name %s leads to another of the machines", l.host), x.now)
	default:
		l.greeted = true
		l.place = place
	}
}

// expire ends silent links, and brings the view up to date.
func (x *exchange) expire(now time.Duration) {
	x.now = now
	for _, l := range slices.Clone(x.open) {
		if x.isSilent(l) {
			x.disconnect(l, os.ErrDeadlineExceeded, now)
		}
	}
	x.refresh()
	if x.view.Any(State.hasStarted) || x.view.Any(State.waitsAsReplacement) {
		x.disputes.dropLists()
	}
	if x.runUnseen.held(!x.view.Any(State.hasStarted), now) > findWithin && x.holders.latestTerm() > 0 { // That launch has ended, so the list counts again.
		x.former.retireAll(x.holders, now)
		x.holders = holdersOf(x.cfg.List)
		x.stale = true
		x.refresh()
	}
	x.forgetSide()
	x.disputes.settle(now)
}

// refresh combines the relays' states.
func (x *exchange) refresh() {
	if !x.stale {
		return
	}
	view := make(View, len(x.holders))
	for _, c := range x.contacts {
		for place, s := range c.states {
			if s.compare(view[place]) > 0 && !s.Locked && !x.holders.replaced(place, s) {
				view[place] = s
			}
		}
	}
	for place, s := range view {
		if s.Departs || !s.hasStarted() && x.own.hasBeaten(s.Holds.Plan.Store) {
			view[place] = State{}
		}
	}
	view[x.cfg.Place] = x.own
	x.hosts = make(List, len(view))
	latest := x.latestStore(view, view[max(0, view.First(State.hasPlan))].Plan.Run)
	for place, s := range view {
		x.hosts[place] = x.hostOf(place, s)
		if place != x.cfg.Place && s.isSuperseded(latest) {
			view[place] = State{}
		}
	}
	stopped := view.stoppedTerm(view[max(0, view.First(State.hasPlan))].Plan.Store)
	for place, s := range view {
		if place != x.cfg.Place && s.missedStop(stopped) {
			view[place] = State{}
		}
	}
	dropped := x.resizeContacts(view.Brokers())
	x.countGrants()
	view[x.cfg.Place] = x.own
	x.view = view
	x.noted = x.former.toNote(x.holders)
	x.stale = dropped
}

// resizeContacts keeps one contact for each broker. It reports whether it has dropped any.
func (x *exchange) resizeContacts(brokers int) (dropped bool) {
	for place := brokers; place < len(x.contacts); place++ {
		if l := x.contacts[place].link; l != nil {
			x.close(l)
		}
		delete(x.callers, place)
		dropped = true
	}
	for len(x.contacts) < brokers {
		x.contacts = append(x.contacts, contact{})
	}
	x.contacts = x.contacts[:brokers]
	if !x.hasBroker() {
		x.relay.dismiss(&x.links)
	}
	return dropped
}

// countGrants brings [State.Reached] up to date.
func (x *exchange) countGrants() {
	reached := 0
	for _, c := range x.contacts {
		if c.vote == granted {
			reached++
		}
	}
	if reached != x.own.Reached {
		x.update(func(s *State) { s.Reached = reached })
	}
}

func (x *exchange) hasBroker() bool { return x.cfg.Place < len(x.contacts) }

// transmit returns the actions that keep this launcher connected, and tell the others what has changed.
func (x *exchange) transmit() []action {
	for place := range x.contacts {
		x.report(place)
	}
	x.lookUp()
	x.relay.publish(&x.links, x.holders)
	return x.flush()
}

// report dials the current machine at a broker's place, or sends it this launcher's state if that has changed.
func (x *exchange) report(place int) {
	c, host := &x.contacts[place], x.hosts[place]
	if c.link != nil && c.host != host {
		x.disconnect(c.link, nil, x.now)
	}
	switch {
	case c.link == nil && (x.now >= c.dialAt || c.host != host):
		c.host = host
		c.link = x.dial(link{purpose: toRelay, host: host, place: place}, x.probes(place))
		x.sendHello(c.link)
	case c.link != nil && c.link.greeted && c.reported != x.own.Changes:
		state := x.own
		c.reported = state.Changes
		x.send(c.link, message{Report: &state})
	}
}

// probes returns the ports of the broker at a place that this launcher checks before its first start.
func (x *exchange) probes(place int) []int {
	switch {
	case place == x.cfg.Place || x.own.hasStarted():
		return nil
	case x.hasBroker():
		return []int{BrokerPort, RoutePort}
	}
	return []int{BrokerPort}
}

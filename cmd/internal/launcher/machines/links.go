package machines

import (
	"slices"
	"time"
)

const (
	// Silence is the time without a message after which a launcher counts as absent.
	Silence = 8 * time.Second
	// pingEvery is the longest time between two messages on a link. Changes are sent at once.
	pingEvery = time.Second
)

// message is what launchers send each other. An empty one is a ping.
type message struct {
	Hello *hello `json:"-"` // It is the first message, and is encoded by itself.

	Report *State        `json:",omitzero"` // to a relay: the sender's new state
	States map[int]State `json:",omitzero"` // from a relay: the states that have changed, by place
	Vote   vote          `json:",omitzero"` // from a relay: its vote
}

func (m message) isPing() bool { return m.Hello == nil && m.Report == nil && m.Vote == "" }

// vote is a relay's answer to a launcher that claims a place.
type vote string

const (
	granted  vote = "granted"
	deferred vote = "deferred" // Another launcher has the place, but it is silent or about to end.
	denied   vote = "denied"   // Another launcher has the place, and answers.
)

// purpose says why a link exists.
type purpose int

const (
	inbound  purpose = iota // Another launcher has dialled.
	toRelay                 // This launcher reports to a broker's machine.
	toLookUp                // This launcher asks any machine for the current hosts.
	toFormer                // This launcher asks a former holder whether it has another store of the run.
)

// link is one connection between two launchers. Drivers use it only as a key.
type link struct {
	purpose purpose
	host    string // that was dialled
	place   int    // of the other launcher
	greeted bool
	closed  bool
	side    side // in this launcher's greeting

	opened, heard, sent time.Duration
}

// action is what a driver has to do with a link. It does one of three things.
type action struct {
	link   *link
	dial   string // a host
	probes []int  // with dial: other ports of that host, such as [BrokerPort], that must be open
	send   *message
	close  bool
}

// links holds a launcher's open links, and the actions that its driver has not taken yet.
type links struct {
	now     time.Duration // since the launcher's start
	open    []*link
	actions []action
}

func (n *links) add(l link) *link {
	l.opened, l.heard = n.now, n.now
	n.open = append(n.open, &l)
	return &l
}

func (n *links) dial(to link, probes []int) *link {
	l := n.add(to)
	n.actions = append(n.actions, action{link: l, dial: l.host, probes: probes})
	return l
}

func (n *links) send(l *link, m message) {
	l.sent = n.now
	n.actions = append(n.actions, action{link: l, send: &m})
}

func (n *links) close(l *link) {
	l.closed = true
	n.open = slices.DeleteFunc(n.open, func(other *link) bool { return other == l })
	n.actions = append(n.actions, action{link: l, close: true})
}

func (n *links) isSilent(l *link) bool { return n.now-l.heard > Silence }

// flush pings the links that have been idle, and returns all actions.
func (n *links) flush() []action {
	for _, l := range n.open {
		if l.greeted && n.now-l.sent >= pingEvery {
			n.send(l, message{})
		}
	}
	actions := n.actions
	n.actions = nil
	return actions
}

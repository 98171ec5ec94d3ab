package machines

import (
	"cmp"
	"slices"
)

// A launcher learns of new machines from the relays. If the relays' machines have all been replaced, it needs the calls
// in this file: launchers that miss others greet one address after another, and both ends note which launcher they have met.

// lookUp greets the next machines that may know the current hosts, or may not know this one.
func (x *exchange) lookUp() {
	if x.now < x.lookUpAt {
		return
	}
	x.lookUpAt = x.now + pingEvery
	x.greetFormer()
	hosts := x.worthCalling()
	for range min(len(hosts), x.lookUpsAtOnce()) {
		x.sendHello(x.dial(link{purpose: toLookUp, host: hosts[x.lookUps%len(hosts)]}, nil))
		x.lookUps++
	}
}

// lookUpsAtOnce is higher for a waiting relay. It may be the only one, and a machine that it has not found yet would leave
// at SIGTERM without passing on its files.
func (x *exchange) lookUpsAtOnce() int {
	if x.own.Phase == Meeting && x.hasBroker() {
		return 16
	}
	return 1
}

// worthCalling returns the addresses that this launcher should greet, besides the relays' addresses.
func (x *exchange) worthCalling() (hosts List) {
	known := map[string]bool{x.cfg.Name(): true}
	reachesMajority := x.own.Reached >= x.view.Majority()
	for place, s := range x.view {
		if place < len(x.contacts) || s.isPresent() && reachesMajority {
			known[x.hosts[place]] = true
		}
		if x.hasBroker() && !s.isPresent() { // It may not know this machine's address.
			hosts = append(hosts, x.hosts[place])
		}
		if x.own.Phase == Meeting && !s.hasStarted() && place != x.cfg.Place { // The list or the holder may be outdated.
			hosts = append(hosts, x.cfg.List[place], x.holders[place].Host)
		}
		if x.own.hasStarted() && !x.view.HasMajority() && place < len(x.contacts) && !s.hasStarted() { // A newcomer may hide a holder that answers again.
			hosts = append(hosts, x.holders[place].Host)
		}
	}
	if !reachesMajority {
		hosts = slices.Concat(hosts, x.cfg.Notes[x.cfg.Place].hostsFor(x.cfg.List), x.hosts)
	}
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return known[host] })
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// noteCaller remembers the address of a launcher that claims a broker's place. A newcomer counts only while the place's
// relay does not answer, and only as an address: the machine that it replaces may merely be cut off.
func (x *exchange) noteCaller(place int, other hello) {
	if place < 0 || place >= len(x.contacts) || other.Ends {
		return
	}
	holds := other.Started && x.holders[place].Host == other.Name
	if holds || !other.Started && x.contacts[place].states == nil {
		x.callers[place] = other.Name
		x.stale = true
	}
}

// hostOf returns the address of the machine at a place, given the state that the relays have of it.
func (x *exchange) hostOf(place int, s State) string {
	if s.hasStarted() || place == x.cfg.Place {
		delete(x.callers, place)
		return s.Host
	}
	return cmp.Or(x.callers[place], s.Host, x.holders[place].Host)
}

package machines

import (
	"cmp"

	"tributary/internal/base/runstore"
)

// The first machines of the list run the brokers, and each broker holds a replica of the store. Their number belongs to
// the store, so a launcher takes it from the plans that it hears of. The list decides it only for a new run.

// maxBrokers is the largest number of replicas that a store of NATS can have.
const maxBrokers = 5

// mostBrokers returns the number of brokers of a new run on the given number of machines. No run has more.
func mostBrokers(machines int) int {
	switch {
	case machines < 3:
		return 1
	case machines < maxBrokers:
		return 3
	}
	return maxBrokers
}

// BrokerCount returns the number of machines that run a broker.
func (p Plan) BrokerCount() int { return min(max(p.Brokers, 3), mostBrokers(p.Size)) }

// compare orders plans by their stores. Of two plans of one store, the one that has kept the number of brokers is greater.
func (p Plan) compare(other Plan) int {
	return cmp.Or(cmp.Compare(p.Store, other.Store), cmp.Compare(p.Brokers, other.Brokers))
}

// Brokers returns the number of machines that run a broker, or will. A run keeps that number, even if its store is
// lost, until it starts over or its list gets another length.
func (v View) Brokers() int {
	var running, stored Plan
	for i := range v {
		if s := &v[i]; s.hasPlan() && s.Plan.compare(running) >= 0 {
			running = s.Plan
		} else if s.Holds.Plan.compare(stored) > 0 {
			stored = s.Holds.Plan
		}
	}
	switch {
	case running.Size == len(v):
		return running.BrokerCount()
	case stored.Size == len(v) && !v.startsOver():
		return stored.BrokerCount()
	}
	return mostBrokers(len(v))
}

// startsOver reports whether launchers that meet have --fresh, and that flag has not had its effect yet.
func (v View) startsOver() bool {
	return v.Any(func(s State) bool { return s.Fresh }) && !v.Any(State.waitsToResume)
}

// Majority returns the number of brokers that the store needs.
func (v View) Majority() int { return v.Brokers()/2 + 1 }

// HasMajority reports whether enough brokers run for the store to work. A leader that still stands may fill an empty
// broker, which counts from then on.
func (v View) HasMajority() bool {
	brokers, running, filled := v.Brokers(), 0, 0
	for i := range v[:brokers] {
		if s := &v[i]; s.Phase != Absent && s.Phase != Meeting {
			if running++; !s.EmptyBroker {
				filled++
			}
		}
	}
	if filled == 0 && !v.Any(State.Stays) { // The store is new, and temporary brokers stand in for the absent ones.
		return 2*running > brokers
	}
	return runstore.Elects(brokers, running, filled)
}

// HasReplica reports whether the machine's broker has a replica of the store, or its folder if it has no plan yet.
func (s State) HasReplica() bool {
	if s.In(Absent, Meeting) {
		return s.Holds.Store
	}
	return !s.EmptyBroker
}

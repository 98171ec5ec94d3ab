package machines

import (
	"time"

	"tributary/internal/base/runstore"
)

// modelStore is what the brokers of a [world] have of one store. Its rule for elections is tested against real brokers.
type modelStore struct {
	filled map[string]bool // the folders with a replica
	led    time.Duration   // Until then it has a leader, which stands for a while after it has lost its majority.
}

const leaderStands = 8 * time.Second

func (w *world) storeOf(id int64) *modelStore {
	if w.stores[id] == nil {
		w.stores[id] = &modelStore{filled: map[string]bool{}}
	}
	return w.stores[id]
}

func (w *world) isFilled(b *launcher) bool {
	return w.storeOf(b.own.Plan.Store).filled[w.folder(b.cfg.Machine)]
}

// reachesBroker reports whether b runs a broker of l's store, and l reaches it.
func (w *world) reachesBroker(l, b *launcher) bool {
	return w.hasBroker(b) && !b.own.Departs && b.own.Plan.Store == l.own.Plan.Store && w.healed(l, b) <= w.now
}

// countBrokers returns the number of places whose brokers a launcher reaches, and the number of those with a replica.
func (w *world) countBrokers(l *launcher) (running, filled int) {
	var runs, has [maxBrokers]bool
	for _, b := range w.launchers {
		if place := b.cfg.Place; w.reachesBroker(l, b) {
			if !runs[place] {
				runs[place] = true
				running++
			}
			if !has[place] && w.isFilled(b) {
				has[place] = true
				filled++
			}
		}
	}
	return running, filled
}

// reachesStore reports whether a launcher reaches enough of its plan's brokers for an election.
func (w *world) reachesStore(l *launcher) bool {
	running, filled := w.countBrokers(l)
	return runstore.Elects(w.brokers, running, filled)
}

// fillBrokers gives replicas to the empty brokers that have a leader, or that create their store.
func (w *world) fillBrokers() {
	var due []*launcher
	for _, b := range w.launchers {
		if !b.own.hasPlan() || !w.reachesBroker(b, b) {
			continue
		}
		store := w.storeOf(b.own.Plan.Store)
		running, filled := w.countBrokers(b)
		elects := runstore.Elects(w.brokers, running, filled)
		if elects {
			store.led = w.now + leaderStands
		}
		isNew := !w.jobOf(b).known && w.least > 0 && w.find(func(x *launcher) bool { return w.reachesBroker(b, x) && x.own.Stays() }) == nil
		if !w.isFilled(b) && (elects || running >= w.majority() && (isNew || filled > 0 && w.now < store.led)) {
			due = append(due, b)
		}
	}
	for _, b := range due {
		w.storeOf(b.own.Plan.Store).filled[w.folder(b.cfg.Machine)] = true
	}
}

// loseReplicas empties the broker's folder of a launcher.
func (w *world) loseReplicas(l *launcher) {
	for _, store := range w.stores {
		delete(store.filled, w.folder(l.cfg.Machine))
	}
}

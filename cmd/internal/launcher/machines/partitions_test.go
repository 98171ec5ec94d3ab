package machines

import (
	"slices"
	"time"
)

// split divides the machines into two or three sides for a minute. Meanwhile launchers restart, and each side may get
// new machines for places that it misses.
func (w *world) split() {
	heals := w.now + time.Minute
	sides := make([]List, 2+w.draw.IntN(2)*w.draw.IntN(2))
	enter := func(side int, host string) {
		for _, other := range slices.Concat(slices.Delete(slices.Clone(sides), side, side+1)...) {
			w.cuts[pairOf(host, other)] = heals
		}
		sides[side] = append(sides[side], host)
	}
	for _, host := range w.list {
		enter(w.draw.IntN(len(sides)), host)
	}
	w.log("the sides %v are cut off until %v", sides, heals)
	w.pass(w.upTo(15 * time.Second))
	restarts := w.draw.IntN(3) // The chance for each launcher is none, a half, or certain.
	for _, l := range w.launchers {
		if w.draw.IntN(2) < restarts {
			w.kill(l)
			w.start(w.list, l.cfg.Place)
		}
	}
	w.pass(w.upTo(15 * time.Second))
	for side := range sides {
		list := slices.Clone(w.list)
		var replaced []int
		for place, host := range list {
			if !slices.Contains(sides[side], host) && !slices.Contains(w.away, place) && w.draw.IntN(2) == 0 {
				list[place] = w.newHost()
				enter(side, list[place])
				replaced = append(replaced, place)
			}
		}
		if len(replaced) == len(list)-len(w.away) { // The side has no machine of this launch, so it would be an unrelated one.
			continue
		}
		for _, place := range replaced {
			w.start(list, place)
		}
	}
	w.pass(heals - w.now)
}

// checkSides checks that each store trains on one side: any two launchers that can write to it reach a common broker.
func (w *world) checkSides() {
	var writers []*launcher
	for _, l := range w.launchers {
		if !l.own.Trains() || l.own.Departs || !w.reachesStore(l) {
			continue
		}
		for _, other := range writers {
			common := w.find(func(b *launcher) bool { return w.reachesBroker(l, b) && w.reachesBroker(other, b) })
			if common == nil && other.own.Plan.Store == l.own.Plan.Store {
				w.fail("the store %d trains on the side of %s and on the side of %s", l.own.Plan.Store, l.host, other.host)
			}
		}
		writers = append(writers, l)
	}
}

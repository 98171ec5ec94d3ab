package machines

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"tributary/internal/test/tier"
)

// disturb draws one event, during which some pairs of machines may be cut off from each other.
func (w *world) disturb() {
	places := w.shuffledPlaces()
	first, second := w.at(places[0]), w.at(places[1])
	event := w.draw.IntN(18)
	switch event {
	case 16, 17:
		w.swapBrokers(first)
		return
	case 0:
		w.shiftList(places[0])
		return
	case 8:
		w.giveNotices()
		return
	case 9:
		w.partition()
		return
	case 13, 14, 15:
		w.preemptReplacements()
		return
	case 10, 11, 12:
		w.split()
		return
	}
	hosts := append(slices.Clone(w.list), fmt.Sprint("h", len(w.skews)))
	for range w.draw.IntN(2) * w.draw.IntN(5) {
		w.cut(hosts[w.draw.IntN(len(hosts))], hosts[w.draw.IntN(len(hosts))], w.upTo(25*time.Second))
	}
	w.pass(w.upTo(10 * time.Second))
	switch event {
	case 1: // The machine may only be cut off, or not even that.
		w.replace(places[0])
	case 2:
		w.freeze(first, w.upTo(25*time.Second))
		w.replace(places[0])
	case 3:
		w.kill(first)
	case 4:
		w.losePower(first)
		w.losePower(second)
		w.replace(places[0])
		if w.draw.IntN(2) == 0 && len(places) > 2 { // Otherwise it is a full restart; see TestFullRestartRefusesOtherLists.
			w.replace(places[1])
		}
	case 5:
		w.signal(first)
		w.replace(places[0])
	case 6:
		w.signal(first)
		w.pass(w.upTo(3 * time.Second))
		w.signal(second)
	case 7:
		w.takeAway(w.drawPlaces()...)
	}
}

// swapBrokers takes a machine away with its disk. If others are away, one of those comes instead, sooner or later.
func (w *world) swapBrokers(lost *launcher) {
	w.losePower(lost)
	w.loseDisk(lost)
	w.pass(w.upTo(30 * time.Second))
	if len(w.away) > 0 && (w.away[0] < w.brokers || !w.hasBroker(lost) || w.brokersAway() < w.brokers-w.majority()) {
		w.away = append(w.away[1:], lost.cfg.Place)
	}
}

// shiftList ends all launchers, strikes a machine from the list, appends a new one, and starts them all.
func (w *world) shiftList(place int) {
	w.away = nil
	for _, l := range w.launchers {
		w.signal(l)
	}
	w.await("the end of all", time.Minute, func() bool { return len(w.launchers) == 0 })
	w.list = append(slices.Delete(w.list, place, place+1), w.newHost())
	w.startAll()
}

// recover starts the launcher of each empty place again, as a scheduler does, until all faults are over and all train.
func (w *world) recover() {
	healed := w.now + 26*time.Second
	known := slices.Clone(w.launchers)
	w.await("all machines to train", 4*time.Minute, func() bool {
		if w.now > healed+30*time.Second {
			w.removeStrays()
			w.endUnrelatedRuns()
		}
		if w.away != nil && w.now > healed+90*time.Second {
			w.checkNeedsAbsent()
			w.away = nil
		}
		for _, l := range known {
			if l.exited && !l.signalled && l.status.Duty == Exit && (l.status.Cause == nil || errors.Is(l.status.Cause, ErrOthersEnded)) {
				w.fail("%s has ended with status 0", l.host)
			}
		}
		place := w.draw.IntN(len(w.list))
		if l := w.at(place); l == nil && !slices.Contains(w.away, place) && w.draw.IntN(10) == 0 {
			known = append(known, w.start(w.list, place))
		} else if l != nil && w.find(func(x *launcher) bool { return x.host == w.list[place] }) == nil {
			w.list[place] = l.host // The newcomer was refused.
		}
		return w.now > healed && w.trains()
	})
	w.list = slices.Clone(w.launchers[0].hosts)
}

func TestSeededSchedules(t *testing.T) {
	found := []int{751, 601188, 7401586, 7401756} // These have failed.
	for _, seed := range slices.AppendSeq(found, tier.Schedules(t, tier.Pick(40, 1000, 3000))) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 3+seed%6)
			w.shared = w.draw.IntN(2) == 0
			if w.draw.IntN(3) == 0 {
				w.storeEarlierRun()
			}
			if w.draw.IntN(2) == 0 {
				w.startWithPart()
			} else {
				w.startAll()
				w.awaitTraining()
			}
			for range 4 {
				w.disturb()
				if w.draw.IntN(4) == 0 {
					w.away = nil
				}
				w.recover()
			}
			w.job().end = []End{Finished, Stopped}[w.draw.IntN(2)] // The latter is `tributary stop`.
			for _, l := range w.launchers {
				w.exits(l, 10*time.Second, noError)
			}
		})
	}
}

package machines

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// divide cuts the sides, which are given by their places, off from each other. It returns a list for each side, with new
// machines at all other places.
func (w *world) divide(sides ...[]int) (lists []List) {
	for _, places := range sides {
		list := slices.Clone(w.list)
		for place := range list {
			if !slices.Contains(places, place) {
				list[place] = w.newHost()
				w.skews[list[place]] = w.upTo(time.Second) // Its clock is behind the number of the store.
			}
			for _, other := range slices.Concat(lists...) {
				w.cuts[pairOf(list[place], other)] = w.now + time.Hour
			}
		}
		lists = append(lists, list)
	}
	return lists
}

// fill starts the launchers of the lists that do not run yet, and waits until all train.
func (w *world) fill(lists ...List) {
	w.t.Helper()
	for _, list := range lists {
		for place, host := range list {
			if w.find(func(l *launcher) bool { return l.host == host }) == nil {
				w.start(list, place)
			}
		}
	}
	w.await("all sides to train", time.Minute, func() bool { return w.find(func(l *launcher) bool { return !l.own.Trains() }) == nil })
}

func (w *world) killAll() {
	for _, l := range w.launchers {
		w.kill(l)
	}
}

func TestSidesWithoutACommonMachineFindEachOther(t *testing.T) {
	for _, sides := range [][][]int{{{0}, {1, 2}}, {{0}, {1}, {2}}, {{0, 1, 2}, {3, 4}}} {
		for _, restart := range []string{"never", "before the replacements", "after the replacements"} {
			t.Run(fmt.Sprint(sides, restart), func(t *testing.T) {
				w, _ := trainedFor(t, len(slices.Concat(sides...)), nil)
				lists := w.divide(sides...)
				if restart == "before the replacements" {
					w.killAll()
				}
				w.fill(lists...)
				if restart == "after the replacements" {
					w.killAll()
					w.fill(lists...)
				}
				if w.pass(time.Minute); len(w.launchers) != len(sides)*len(w.list) {
					w.fail("a launcher has ended during the partition")
				}
				winner, step := w.job(), w.job().step
				losers := slices.DeleteFunc(slices.Clone(w.launchers), func(l *launcher) bool { return w.jobOf(l) == winner })
				w.resumedAt = -1
				clear(w.cuts)
				w.pass(time.Minute)
				for _, l := range losers {
					w.exits(l, 0, "has replaced this machine")
					if l.own.Store == w.launchers[0].own.Store {
						w.fail("%s has given up its folder", l.host)
					}
				}
				if !w.trains() || w.job() != winner || winner.step <= step || w.resumedAt >= 0 {
					w.fail("the latest store has not trained undisturbed")
				}
			})
		}
	}
}

// The side with the older store must survive each of these changes to the other side, whose list is given.
func TestFormerHoldersThatAreNoRivals(t *testing.T) {
	for name, change := range map[string]func(*world, List){
		"another run": func(w *world, list List) {
			old := w.find(func(l *launcher) bool { return l.host == list[0] })
			w.kill(old)
			w.loseDisk(old)
			w.run = 0
			w.skews[list[0]] = 10 * time.Hour
			clear(w.cuts)
			w.start(list, 0)
			w.pass(2 * greetFormerEvery) // It is also greeted before it has a run.
			w.fill(list)
		},
		"a copy of the folder": func(w *world, list List) {
			w.kill(w.find(func(l *launcher) bool { return l.host == list[0] }))
			note := w.notes[w.folder(Machine{List: list})]
			list[0] = w.newHost()
			w.notes[w.folder(Machine{List: list})] = note
			w.fill(list)
		},
		"a store without a majority": func(w *world, list List) {
			w.fill(list)
			for _, host := range list[1:] {
				w.kill(w.find(func(l *launcher) bool { return l.host == host }))
			}
			w.pass(Silence)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := trainedFor(t, 3, nil)
			lists := w.divide([]int{1, 2}, []int{0})
			w.fill(lists[0])
			older := slices.Clone(w.launchers[1:])
			change(w, lists[1])
			running := slices.Concat(older, w.launchers)
			clear(w.cuts)
			w.pass(2 * greetFormerEvery)
			for _, l := range running {
				if l.exited || !slices.ContainsFunc(lists, func(list List) bool { return slices.Equal(list, l.hosts) }) {
					w.fail("%s was disturbed", l.host)
				}
			}
		})
	}
}

func TestGreetingsOfFormerHoldersAreBounded(t *testing.T) {
	w, all := trainedFor(t, 4, func(w *world) { w.shared = true })
	for _, c := range []struct {
		end              func(*launcher)
		times, inAMinute int
	}{{w.signal, 2, 0}, {w.kill, 1, 2}, {w.kill, 40, 60}} {
		for range c.times {
			l := w.at(3)
			c.end(l)
			w.exits(l, time.Minute, noError)
			w.replace(3)
			w.awaitTraining()
		}
		all[0].dials = 0
		if w.pass(time.Minute); all[0].dials > c.inAMinute {
			w.fail("%d greetings in a minute, want at most %d", all[0].dials, c.inAMinute)
		}
	}
	if kept, noted := len(all[0].former.entries), len(w.notes["0"].Holders); kept > 32 || noted > 4+16 {
		w.fail("the launcher remembers %d machines, and its note has %d", kept, noted)
	}
}

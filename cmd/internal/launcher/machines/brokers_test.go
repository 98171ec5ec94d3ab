package machines

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// awaitStepsOn waits until the given number of launchers is left, and the job makes steps with all of them.
func (w *world) awaitStepsOn(count int) {
	w.t.Helper()
	w.await("the launchers to train", time.Minute, func() bool {
		return len(w.launchers) == count && w.find(func(l *launcher) bool { return !l.own.Trains() }) == nil
	})
	from := w.job().step
	w.await("steps", time.Minute, func() bool { return w.job().step > from+checkpointEvery })
}

func TestTwoNoticesOfFiveAreAMove(t *testing.T) {
	for second := range 5 {
		for first := range second {
			w, all := trainedFor(t, 5, nil)
			w.signal(all[first])
			w.signal(all[second])
			if w.awaitStepsOn(3); w.resumedAt > 0 {
				w.fail("the job has stopped")
			}
		}
	}
}

func TestEarlierRunKeepsItsStore(t *testing.T) {
	for odd := range 5 {
		for _, replaced := range []bool{false, true} {
			t.Run(fmt.Sprint(odd, replaced), func(t *testing.T) {
				w := newWorld(t, 1, 5)
				w.storeEarlierRun()
				if replaced { // It starts first, so it expects five brokers.
					w.replace(odd)
					w.pass(time.Second)
				}
				for place := range w.list {
					if place != odd {
						w.start(w.list, place)
					}
				}
				if w.awaitStepsOn(len(w.launchers)); !replaced {
					w.replace(odd)
				}
				if w.awaitSteps(); len(w.jobs) > 1 {
					w.fail("the run has a new store")
				}
			})
		}
	}
}

func TestMajorityIsCountedAmongTheStoresBrokers(t *testing.T) {
	for _, earlier := range []bool{false, true} {
		w, all := trainedFor(t, 5, func(w *world) {
			if earlier {
				w.storeEarlierRun()
			}
		})
		for _, l := range all {
			w.kill(l)
		}
		w.isolate(all[:2], time.Hour)
		all = w.startAll()
		w.pass(time.Minute)
		for place, l := range all {
			if want := (place < 2) == earlier; l.own.hasPlan() != want {
				w.fail("with %d brokers, %s has a plan: %v", w.brokers, l.host, !want)
			}
		}
	}
}

func TestEarlierRunGetsFiveBrokersWhenItStartsOver(t *testing.T) {
	w := newWorld(t, 1, 5)
	w.storeEarlierRun()
	w.run, w.brokers = 0, 5
	for _, l := range w.startAll() {
		l.update(func(s *State) { s.Fresh = true })
	}
	w.awaitSteps()
}

func TestLongerListGetsFiveBrokers(t *testing.T) {
	w := newWorld(t, 1, 4)
	w.storeEarlierRun()
	w.list = append(w.list, w.newHost())
	w.brokers = 5
	w.startAll()
	w.awaitSteps()
}

func TestNumberOfBrokersSurvivesANoteOfAnEarlierRelease(t *testing.T) {
	for cluster, want := range map[string]int{"run-7": 3, "run-7-with-5-replicas": 5} {
		f := Folder{t.TempDir(), 1}
		err := errors.Join(os.MkdirAll(f.Broker(), 0o700), f.Write(Note{Plan: Plan{Run: 7, Store: 7, Size: 6}}),
			os.WriteFile(filepath.Join(f.Broker(), "cluster"), []byte("broker broker-2 of cluster "+cluster+"\n"), 0o600))
		notes, unread := f.Notes()
		if got := f.Holding(notes).Plan.BrokerCount(); got != want || err != nil || unread != nil {
			t.Errorf("%s has %d brokers, want %d: %v, %v", cluster, got, want, err, unread)
		}
	}
}

func TestReplacementOutranksAFastClockAfterARestart(t *testing.T) {
	w := newWorld(t, 1, 4)
	w.skews["h3"] = 10 * time.Hour
	all := w.startAll()
	w.awaitSteps()
	w.pass(2 * time.Second)
	w.cut("h3", "h4", time.Minute)
	for place, l := range all[:3] {
		w.cut("h3", l.host, time.Minute)
		w.kill(l)
		w.start(w.list, place)
	}
	w.pass(15 * time.Second)
	w.replace(3)
	w.exits(all[3], 2*time.Minute, "h4 has replaced this machine")
}

// The broker that comes in place of a lost one has no vote, so the present machines need a new store.
func TestEmptyBrokerMakesNoMajority(t *testing.T) {
	for name, trained := range map[string]time.Duration{"before a checkpoint": 2 * stepTime, "after one": 3 * checkpointEvery * stepTime} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, 4)
			w.least, w.away, w.config.Wait = 3, []int{2}, 10*time.Second
			for _, place := range []int{0, 1, 3} {
				w.start(w.list, place)
			}
			w.awaitTraining()
			w.pass(trained)
			lost, saved := w.at(1), w.job().saved.step
			w.losePower(lost)
			w.loseDisk(lost)
			w.pass(20 * time.Second)
			w.away = []int{1}
			w.start(w.list, 2)
			if w.awaitStepsOn(3); len(w.jobs) != 2 || w.resumedAt != saved {
				w.fail("the run has had %d stores, and has resumed at step %d, want 2 and %d", len(w.jobs), w.resumedAt, saved)
			}
		})
	}
}

// Two launchers get one place at the same moment, and both follow the term of a fast clock. Whichever has come first, the
// relays must pass on the one that replaces the other, so that the other ends at once.
func TestOneOfTwoLaunchersWithOneTermEnds(t *testing.T) {
	for _, hosts := range [][2]string{{"a", "b"}, {"b", "a"}} {
		r, known := newRelay(1), holdersOf(List{"old"})
		for started, host := range hosts {
			r.report(&link{}, State{Phase: Starting, Process: Process{Host: host, Started: int64(started), Store: 1, Term: 7}})
		}
		passedOn, other := r.claims[0][0].state, r.claims[0][1].state
		if known[0] = passedOn.holder(); !known.replaced(0, other) {
			t.Errorf("the relays pass on %s, which does not replace %s", passedOn.Host, other.Host)
		}
	}
}

// A partition heals, and a machine that was replaced first meets one that has only just joined the new store. That relay
// has not heard the replacement yet, so the old machine's own vote would let it displace a machine that trains.
func TestMachineOfAnEarlierStoreHasNoVote(t *testing.T) {
	const running = 2
	for store, want := range map[int64]bool{running - 1: false, running: true} {
		restarted := State{Phase: Meeting, Process: Process{Host: "a", Holds: Holding{Store: true, Plan: Plan{Store: store}, Term: 7}}}
		returned := State{Phase: Meeting, Process: Process{Host: "a", Store: store, Term: 7}}
		for _, own := range []State{restarted, returned} {
			joined := State{Phase: Starting, Process: Process{Host: "c", Store: running, Term: 8}, Launch: Launch{Plan: Plan{Store: running, Size: 3}}}
			a := agreement{exchange: exchange{view: View{own, {}, joined}, holders: holders{own.holder(), {Host: "b"}, joined.holder()},
				contacts: []contact{{host: "a", vote: granted}, {host: "b"}, {host: "c", vote: granted}}}}
			if got := a.admitted(running); got != want {
				t.Errorf("a machine of store %d with term %d is admitted to store %d: %v, want %v", store, own.Term, running, got, want)
			}
		}
	}
}

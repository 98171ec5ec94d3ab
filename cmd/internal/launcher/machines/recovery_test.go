package machines

import (
	"slices"
	"testing"
	"time"
)

// trainedFor returns a world with local folders, whose job has a local backup and a later one in parts.
func trainedFor(t *testing.T, size int, change func(*world)) (*world, []*launcher) {
	w := newWorld(t, 1, size)
	if change != nil {
		change(w)
	}
	all := w.startAll()
	w.awaitTraining()
	w.await("three checkpoints", time.Minute, func() bool { return w.job().step > 3*checkpointEvery+2 })
	return w, all
}

// takeAway ends the machines with their disks, and starts new ones in their places.
func (w *world) takeAway(lost ...*launcher) (started []*launcher) {
	for _, l := range lost {
		if !l.exited {
			w.losePower(l)
		}
		w.loseDisk(l)
		w.list[l.cfg.Place] = w.newHost()
	}
	for _, l := range lost {
		started = append(started, w.start(w.list, l.cfg.Place))
	}
	return started
}

// leaveOnlyOn removes one part of the latest checkpoints from all disks except the given machines' disks.
func (w *world) leaveOnlyOn(holders ...*launcher) {
	for _, l := range w.launchers {
		if d := w.diskOf(l); !slices.Contains(holders, l) {
			d.parts = slices.DeleteFunc(d.parts, func(p modelPart) bool { return p.shard == 0 })
		}
	}
}

func (w *world) awaitSteps() {
	w.t.Helper()
	w.await("all machines to train", 2*time.Minute, w.trains)
	from := w.job().step
	w.await("a step", time.Minute, func() bool { return w.job().step > from && w.trains() })
}

func TestRunsRecoverWithoutAPerson(t *testing.T) {
	for name, c := range map[string]struct {
		places []int
		notice bool
	}{
		"two brokers get a notice":         {[]int{1, 2}, true},
		"two brokers lose power":           {[]int{1, 2}, false},
		"a broker and another lose power":  {[]int{0, 4}, false},
		"all three brokers get a notice":   {[]int{0, 1, 2}, true},
		"all three brokers lose power":     {[]int{0, 1, 2}, false},
		"all but one machine get a notice": {[]int{0, 1, 2, 3}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, all := trainedFor(t, 5, (*world).storeEarlierRun)
			var lost []*launcher
			for _, place := range c.places {
				lost = append(lost, all[place])
			}
			reached := w.job().step
			if c.notice {
				for _, l := range lost {
					w.signal(l)
				}
				w.await("their end", time.Minute, func() bool { return len(w.launchers) == len(all)-len(lost) })
			} else {
				w.leaveOnlyOn(lost...)
			}
			started := w.takeAway(lost...)
			w.await("a restore", time.Minute, func() bool { return w.resumedAt > 0 || len(w.jobs) > 1 })
			w.awaitSteps()
			if c.notice && w.resumedAt < reached || slices.ContainsFunc(started, func(l *launcher) bool { return l.exited }) {
				w.fail("the job has resumed at step %d of %d, or a new launcher has ended", w.resumedAt, reached)
			}
		})
	}
}

// stopWithPartsOn signals the first machines, and leaves all parts of the stop's checkpoint on one disk. Copies are slow.
func stopWithPartsOn(t *testing.T, signals, holder int) (*world, []*launcher) {
	w, all := trainedFor(t, 5, (*world).storeEarlierRun)
	w.copyTime = 3 * time.Second
	for _, l := range all[:signals] {
		w.signal(l)
	}
	w.await("the stop", time.Minute, func() bool { return w.job().end == Stopped })
	var parts []modelPart
	for shard, l := range all {
		parts = append(parts, modelPart{w.job().saved, shard})
		w.diskOf(l).parts = nil
	}
	w.diskOf(all[holder]).parts = parts
	return w, all
}

func TestReceiverOfCopiesGetsANotice(t *testing.T) {
	w, all := stopWithPartsOn(t, 3, 0)
	w.await("the first copy", time.Minute, func() bool { return w.diskOf(all[3]).parts != nil })
	w.signal(all[3])
	w.takeAwayAtTheirEnd(all[:4]...)
}

// The brokers' machines have nothing to copy, but the fourth machine's copies need a broker.
func TestBrokersStayForTheCopiesOfOthers(t *testing.T) {
	w, all := stopWithPartsOn(t, 4, 3)
	w.takeAwayAtTheirEnd(all[:4]...)
}

func TestLostStoreIsRefusedUnlessAllRecover(t *testing.T) {
	for name, change := range map[string]func(*world, []*launcher){
		"a private job":         func(_ *world, all []*launcher) { all[0].update(func(s *State) { s.Recovers = false }) },
		"a machine has no flag": func(_ *world, all []*launcher) { all[3].update(func(s *State) { s.Recovers = false }) },
	} {
		t.Run(name, func(t *testing.T) {
			w, all := trainedFor(t, 4, nil)
			change(w, all)
			w.exits(w.takeAway(all[1], all[2])[0], time.Minute, "the brokers' store was lost")
			if w.pass(time.Minute); !all[0].own.Trains() || !all[3].own.Trains() {
				w.fail("the others have given up the store")
			}
		})
	}
}

func TestLostPartsWaitWithoutTheFlag(t *testing.T) {
	w, all := trainedFor(t, 5, func(w *world) { w.config.UntilFinished = false })
	w.leaveOnlyOn(all[0], all[4])
	w.takeAway(all[0], all[4])
	if w.pass(time.Minute); w.resumedAt > 0 || !all[1].own.Trains() || !all[1].own.LacksParts {
		w.fail("the job does not wait for its parts")
	}
}

func TestRestoreIsTriedOnceUntilAStepIsMade(t *testing.T) {
	w, all := trainedFor(t, 5, nil)
	for range 2 { // Steps in between allow another try.
		w.resumedAt = 0
		lost := []*launcher{w.at(3), w.at(4)}
		w.leaveOnlyOn(lost...)
		w.takeAway(lost...)
		w.await("a restore", time.Minute, func() bool { return w.resumedAt > 0 })
		w.awaitSteps()
		w.pass(4 * checkpointEvery * stepTime)
	}
	w.damagesBackups = true
	w.leaveOnlyOn()
	w.await("the end of all", 2*time.Minute, func() bool { return len(w.launchers) == 0 })
	if !slices.ContainsFunc(all, func(l *launcher) bool { return l.own.Error == errTriedOnce.Error() }) {
		w.fail("no launcher has failed")
	}
}

// isolate cuts the given machines off from all others, also from the next new ones.
func (w *world) isolate(side []*launcher, d time.Duration) {
	for number := range len(w.skews) + len(w.list) {
		host := hostNumber(number)
		if !slices.ContainsFunc(side, func(l *launcher) bool { return l.host == host }) {
			for _, l := range side {
				w.cut(l.host, host, d)
			}
		}
	}
}

func TestBrokersWereOnlyCutOff(t *testing.T) {
	for _, shared := range []bool{false, true} {
		w, all := trainedFor(t, 4, func(w *world) { w.shared = shared })
		w.diskOf(all[1]).parts = slices.Concat(w.diskOf(all[0]).parts, w.diskOf(all[1]).parts, w.diskOf(all[3]).parts)
		w.isolate(all[1:3], time.Minute)
		w.list[1], w.list[2] = w.newHost(), w.newHost()
		w.start(w.list, 1)
		w.start(w.list, 2)
		w.pass(time.Minute)
		if shared {
			if len(w.jobs) > 1 {
				w.fail("the folder has a second store")
			}
			continue
		}
		if w.mostStores != 2 {
			w.fail("%d stores have trained", w.mostStores)
		}
		w.exits(all[1], 10*time.Second, "has replaced this machine")
		w.exits(all[2], 10*time.Second, "has replaced this machine")
		w.awaitSteps()
	}
}

// Both sides of the partition replace the machines that they miss. The later replacements must not end the newer store.
func TestNewerStoreWinsOverLaterTerms(t *testing.T) {
	w, all := trainedFor(t, 4, nil)
	old := slices.Clone(w.list)
	old[0] = "late"
	w.skews["late"] = 10 * time.Hour
	w.isolate([]*launcher{all[1], all[2], {host: "late"}}, time.Minute)
	w.list[1], w.list[2] = w.newHost(), w.newHost()
	w.start(w.list, 1)
	w.start(w.list, 2)
	w.pass(30 * time.Second)
	late := w.start(old, 0)
	w.await("both sides", 25*time.Second, func() bool { return late.own.Trains() && len(w.jobs) == 2 })
	w.exits(late, time.Minute, "h0 has replaced this machine")
	if w.awaitSteps(); all[0].exited {
		w.fail("the newer store has lost a machine")
	}
}

func TestCrashedLauncherWaitsForTheStepTimeout(t *testing.T) {
	for flag, want := range map[bool]string{false: "probably come too late", true: "has waited for the step timeout"} {
		w, all := trainedFor(t, 3, func(w *world) { w.config.UntilFinished = flag })
		for _, l := range all {
			w.kill(l)
		}
		w.exits(w.start(w.list, 0), 6*time.Minute, want)
	}
}

// drawPlaces returns the launchers of any set of places that leaves one machine, in any order.
func (w *world) drawPlaces() (drawn []*launcher) {
	places := w.shuffledPlaces()
	for _, place := range places[:1+w.draw.IntN(len(places)-1)] {
		drawn = append(drawn, w.at(place))
	}
	return drawn
}

// giveNotices signals any set of machines that leaves one. Some get their notices together, and others later, but before
// the copies end. Copies take seconds, so a launcher that does not wait for them is gone before they end.
func (w *world) giveNotices() {
	w.copyTime = w.upTo(4 * time.Second)
	var noticed []*launcher
	for _, l := range w.drawPlaces() {
		if noticed != nil && w.draw.IntN(2) == 0 {
			for end := w.now + w.upTo(10*time.Second); w.now < end && !w.isKept(2); {
				w.step()
			}
			if w.isKept(2) {
				break
			}
		}
		w.signal(l)
		noticed = append(noticed, l)
	}
	w.takeAwayAtTheirEnd(noticed...)
	w.copyTime = 0
}

// takeAwayAtTheirEnd replaces machines that have had a notice, once their launchers have ended. No step may be repeated.
func (w *world) takeAwayAtTheirEnd(noticed ...*launcher) {
	w.t.Helper()
	w.await("the end of the launchers with a notice", copyLimit, func() bool {
		return !slices.ContainsFunc(noticed, func(l *launcher) bool { return !l.exited })
	})
	if !w.isKept(1) {
		w.fail("the launchers with a notice have ended, but the others lack parts of the checkpoint at step %d", w.job().saved.step)
	}
	reached := w.job().step
	w.resumedAt = reached
	w.takeAway(noticed...)
	if w.awaitSteps(); w.resumedAt < reached {
		w.fail("the job has resumed at step %d after step %d", w.resumedAt, reached)
	}
}

// partition cuts any set of machines off, and a scheduler replaces them although they still run.
func (w *world) partition() {
	side := w.drawPlaces()
	w.isolate(side, w.upTo(time.Minute))
	w.pass(w.upTo(15 * time.Second))
	for _, l := range side {
		w.replace(l.cfg.Place)
	}
	w.pass(time.Minute)
}

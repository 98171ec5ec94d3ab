package machines

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/test/tier"
)

// shuffledPlaces returns the places that are not away, in any order.
func (w *world) shuffledPlaces() []int {
	return slices.DeleteFunc(w.draw.Perm(len(w.list)), func(place int) bool { return slices.Contains(w.away, place) })
}

func (w *world) brokersAway() int {
	return len(slices.DeleteFunc(slices.Clone(w.away), func(place int) bool { return place >= w.brokers }))
}

func (w *world) drawLeast() {
	w.config.Wait = 10 * time.Second
	w.least = LeastMachines(len(w.list))
	w.least += w.draw.IntN(len(w.list) - w.least)
}

// startWithPart draws --min-machines and the machines that stay away, and starts the others in any order.
func (w *world) startWithPart() {
	w.drawLeast()
	for _, place := range w.draw.Perm(len(w.list))[:w.draw.IntN(len(w.list)-w.least+1)] {
		if place >= w.brokers || w.brokersAway() < w.brokers-w.majority() {
			w.away = append(w.away, place)
		}
	}
	w.log("--min-machines %d, without the places %v", w.least, w.away)
	for _, place := range w.shuffledPlaces() {
		w.start(w.list, place)
		w.pass(w.upTo(12 * time.Second))
	}
	w.awaitTraining()
	if w.launchers[0].own.Plan.Trainers != len(w.list) {
		w.fail("the job has not got the ranks of a full start")
	}
}

// checkNeedsAbsent checks that a run which is still stalled has a reason to wait for the machines that are away.
func (w *world) checkNeedsAbsent() {
	lacksParts := w.find(func(l *launcher) bool { return l.own.LacksParts || l.own.Phase == Ready }) != nil // This model restores those with all.
	if !lacksParts && w.restorable(w.launchers) > 0 {
		w.fail("%d machines have a checkpoint, but do not restore it", len(w.launchers))
	}
}

// checkSecondRun checks a launcher that has got a plan of another run. That is accepted only if the run began with a part of
// the list, and those machines had not met the first run.
func (w *world) checkSecondRun(l *launcher) {
	if !l.own.Plan.BeganWithPart || w.shared || w.diskOf(l).run == w.run {
		w.fail("%s has started the run over", l.host)
	}
	if l.own.Founders != nil && l.view.Any(func(s State) bool { return s.KnownRun == w.run }) {
		w.fail("%s has begun a second run in sight of the first", l.host)
	}
}

// giveWay ends a launcher on a side that has given way, and checks that it was the right side.
func (w *world) giveWay(l *launcher) {
	own, winner, d := l.own.side(), l.own.GivesWayTo.Side, w.diskOf(l)
	w.log("%s gives way to %+v", l.host, l.own.GivesWayTo)
	w.kill(l)
	if own.Run == w.run && winner.Run != w.run {
		if !own.PartialRun || !winner.PartialRun || own.Run < winner.Run { // Only the clocks tell two such runs apart.
			w.fail("the first run has given way on %s", l.host)
		}
		w.run = winner.Run
	}
	restarts := errors.As(l.status.Cause, new(*GaveWayError))
	if own.HasJob && own.Run != winner.Run && (restarts || w.notes[w.folder(l.cfg.Machine)].Plan.Run != own.Run) {
		w.fail("the second run on %s has not ended with its folder", l.host)
	}
	if j := w.jobs[own.Store]; j != nil && own.Store != winner.Store && (own.Run != winner.Run || own.Store > winner.Store) {
		j.gaveWay = true
	}
	if own.Run != 0 && (own.Run != winner.Run || own.Store > winner.Store) && !w.shared { // The launcher or the user moves the files.
		*d = disk{}
		w.loseReplicas(l)
		delete(w.notes, w.folder(l.cfg.Machine))
	}
	l.status.Cause = fmt.Errorf("it has given way: %v", l.status.Cause)
	if restarts && !l.signalled {
		w.start(l.cfg.List, l.cfg.Place).cfg.GaveWayTo = l.own.GivesWayTo
	}
}

// removeStrays ends the launchers whose lists name no machine of the run. It does so only if the run has all its
// machines, or if no other launcher lists them.
func (w *world) removeStrays() {
	var members List
	for _, l := range w.launchers {
		if l.own.Trains() && l.own.Plan.Run == w.run {
			members = append(members, l.host)
		}
	}
	for _, l := range w.launchers {
		isMember := func(host string) bool { return slices.Contains(members, host) }
		isOutside := l.own.KnownRun != w.run || !l.own.hasStarted()
		isUnknown := members != nil && !l.own.hasStarted() && w.find(func(m *launcher) bool { return m != l && slices.Contains(m.cfg.List, l.host) }) == nil
		if (len(members) == len(w.list)-len(w.away) || isUnknown) && isOutside && !slices.ContainsFunc(l.cfg.List, isMember) {
			w.kill(l)
		}
	}
}

// endUnrelatedRuns does what the manual asks of the operator if two runs train, and no list names a machine of the other.
func (w *world) endUnrelatedRuns() {
	of := func(run int64) []*launcher {
		return slices.DeleteFunc(slices.Clone(w.launchers), func(l *launcher) bool { return l.own.KnownRun != run })
	}
	trains := func(l *launcher) bool { return l.own.Trains() }
	names := func(side, other []*launcher) bool {
		return slices.ContainsFunc(side, func(l *launcher) bool {
			return slices.ContainsFunc(other, func(o *launcher) bool { return slices.Contains(l.cfg.List, o.host) })
		})
	}
	stray := w.find(func(l *launcher) bool { return l.own.Trains() && l.own.KnownRun != w.run })
	if stray == nil {
		return
	}
	kept, ended := of(w.run), of(stray.own.KnownRun)
	if slices.ContainsFunc(kept, trains) && !names(kept, ended) && !names(ended, kept) {
		for _, l := range ended {
			w.kill(l)
		}
	}
}

// preempt signals launchers, and takes their disks when they have ended. Their places get new addresses, or keep theirs.
func (w *world) preempt(all []*launcher, apart time.Duration) {
	for _, l := range all {
		if !l.exited {
			w.signal(l)
		}
		w.pass(w.upTo(apart))
	}
	w.await("the end of the launchers with a notice", 2*copyLimit, func() bool {
		return !slices.ContainsFunc(all, func(l *launcher) bool { return !l.exited })
	})
	for _, l := range all {
		w.loseDisk(l)
	}
}

// passAnyStage lets a replacement come as far as its handshake, its fetches, its start or its training.
func (w *world) passAnyStage() {
	w.pass([]time.Duration{instant, w.upTo(4 * time.Second), w.upTo(30 * time.Second)}[w.draw.IntN(3)])
}

// preemptReplacements preempts some machines, and then all others at any stage of the replacements that have met the run.
// Each replacement knows only the addresses of the earlier ones. No step may be repeated.
func (w *world) preemptReplacements() {
	w.copyTime, w.startTime = w.upTo(2*time.Second), w.upTo(8*time.Second)
	defer func() { w.copyTime, w.startTime = 0, 0 }()
	reached, old := w.job().step, w.launchers
	w.resumedAt = reached
	first := w.drawPlaces()
	w.preempt(first, instant)
	if w.draw.IntN(2) == 0 { // A replacement is preempted itself.
		l := w.replace(first[w.draw.IntN(len(first))].cfg.Place)
		w.passAnyStage()
		w.preempt([]*launcher{l}, instant)
	}
	var waiting []*launcher
	for _, l := range first[:1+w.draw.IntN(len(first))] {
		waiting = append(waiting, w.replace(l.cfg.Place))
		w.pass(w.upTo(2 * time.Second))
	}
	hasMet := func(l *launcher) bool { // A shared folder shows the run even after a full restart.
		return l.own.KnownRun != 0 && !l.own.Locked && (!w.shared || l.own.Replaces || l.own.hasStarted())
	}
	for end := w.now + 10*time.Second; w.now < end && !slices.ContainsFunc(waiting, hasMet); {
		w.step()
	}
	if slices.ContainsFunc(waiting, hasMet) { // Otherwise no relay is left, and the machines cannot meet.
		w.passAnyStage()
		last := slices.DeleteFunc(slices.Clone(old), func(l *launcher) bool { return slices.Contains(first, l) })
		hasRelay := slices.ContainsFunc(waiting, func(l *launcher) bool { return w.hasBroker(l) && !l.exited })
		w.preempt(last, map[bool]time.Duration{true: 2 * time.Second, false: 1}[hasRelay])
	}
	for _, place := range w.shuffledPlaces() {
		if w.at(place) == nil {
			w.replace(place)
		}
	}
	if w.recover(); w.resumedAt < reached {
		w.fail("the job has resumed at step %d after step %d", w.resumedAt, reached)
	}
}

// Machines come one by one, while some pairs are cut off. Only one run may get a job.
func TestArrivalsInAnyOrder(t *testing.T) {
	for seed := range tier.Schedules(t, tier.Pick(12, 300, 1000)) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 3+seed%6)
			w.shared = w.draw.IntN(2) == 0
			w.drawLeast()
			for _, place := range w.shuffledPlaces() {
				for range w.draw.IntN(2) * w.draw.IntN(6) {
					w.cut(w.list[w.draw.IntN(len(w.list))], w.list[w.draw.IntN(len(w.list))], w.upTo(25*time.Second))
				}
				w.start(w.list, place)
				w.pass([]time.Duration{w.upTo(20 * time.Second), 9500*time.Millisecond + w.upTo(time.Second)}[w.draw.IntN(2)])
			}
			w.recover()
			for _, j := range w.jobs {
				if j.known && j.run != w.run {
					w.fail("two runs have got a job")
				}
			}
		})
	}
}

func withLeast(least int) func(*world) {
	return func(w *world) { w.least, w.config.Wait = least, 10*time.Second }
}

// Empty machines that reach none of the run's machines cannot know of it. Their run must end, whatever its clock says.
func TestSecondRunGivesWay(t *testing.T) {
	for _, skew := range []time.Duration{0, 2 * time.Hour} {
		w, old := trainedFor(t, 3, withLeast(2))
		list := List{w.list[0], w.newHost(), w.newHost()}
		w.skews[list[1]] = skew
		w.isolate(old, time.Minute)
		young := []*launcher{w.start(list, 1), w.start(list, 2)}
		w.await("the second run", 40*time.Second, func() bool { return young[0].own.Trains() && young[1].own.Trains() })
		w.resumedAt = -1
		w.await("its end", time.Minute, func() bool { return young[0].exited && young[1].exited })
		if w.awaitSteps(); w.resumedAt >= 0 || !strings.Contains(young[0].own.Error+young[1].own.Error, "h0 has an earlier one") {
			w.fail("the first run was disturbed, or the second has not said why it ends")
		}
	}
}

// A launcher may learn of its run's job after it has decided to join the other run. Its folder must then stay without one.
func TestSecondRunMeetsTheFirstWhileItOpens(t *testing.T) {
	w, old := trainedFor(t, 3, withLeast(2))
	list := List{w.list[0], w.newHost(), w.newHost()}
	w.isolate(old, time.Hour)
	opener, other := w.start(list, 1), w.start(list, 2)
	w.await("a plan", time.Minute, func() bool { return opener.own.hasPlan() && other.own.hasPlan() })
	opener.busy, other.busy = w.now+time.Hour, w.now+time.Hour
	clear(w.cuts)
	w.await("the decision", time.Minute, func() bool { return other.status.Duty == Exit })
	opener.update(func(s *State) { s.KnownRun = s.Plan.Run })
	if w.pass(time.Second); other.own.side().HasJob {
		w.fail("the launcher would join the first run with a folder of the second")
	}
}

// Two of five machines and a replacement restore the job behind a partition, while the other three keep training.
func TestPartialStoreGivesWay(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		w, all := trainedFor(t, 5, withLeast(3))
		first := w.job()
		w.copyAllTo(all[0])
		w.isolate(all[:3], time.Hour)
		list := slices.Clone(w.list)
		list[2] = w.newHost()
		late := w.start(list, 2)
		w.pass(leastWait)
		if len(w.jobs) > 1 {
			w.fail("the restore has not waited")
		}
		w.await("the second store", time.Minute, func() bool { return late.own.Trains() && all[3].own.Trains() })
		if restarts {
			for _, l := range []*launcher{late, all[3], all[4]} {
				w.kill(l)
			}
			w.start(w.list, 3)
			w.start(w.list, 4)
		}
		w.resumedAt = -1
		clear(w.cuts)
		if w.awaitSteps(); w.job() != first || w.resumedAt >= 0 || slices.ContainsFunc(all[:3], func(l *launcher) bool { return l.exited }) {
			w.fail("the older store has not trained undisturbed")
		}
	}
}

func TestWhyNoPart(t *testing.T) {
	plan := Plan{Run: 5, Store: 5, Size: 4}
	saved := JobFiles{SeenJob: SeenJob{Name: "fit", Step: 8}, Backup: LocalBackup{Job: "fit", Step: 4}}
	holding := func(files JobFiles, change func(*State)) func(*State) {
		return func(s *State) {
			s.Holds, s.Stock = Holding{Plan: plan, Own: true}, Stock{Run: 5, Jobs: []JobFiles{files}}
			change(s)
		}
	}
	unchanged := func(*State) {}
	changes := map[rune]func(*State){
		'e': unchanged,
		'-': func(s *State) { *s = State{} },
		'k': func(s *State) { s.MinMachines = 0 },
		'3': func(s *State) { s.MinMachines = 3 },
		'f': func(s *State) { s.Fresh = true },
		'n': func(s *State) { s.Processes = 2 },
		'm': func(s *State) { s.KnownRun = 5 },
		'j': func(s *State) { s.Holds = Holding{Plan: plan, Own: true, Jobless: true} },
		'h': holding(saved, unchanged),
		'u': holding(saved, func(s *State) { s.Recovers = false }),
		'l': holding(saved, func(s *State) { s.Holds.Plan.Size = 3 }),
		'p': holding(saved, func(s *State) { s.Stock.Jobs[0].Private = true }),
		'0': holding(JobFiles{SeenJob: saved.SeenJob}, unchanged),
		's': holding(JobFiles{SeenJob: SeenJob{Name: saved.Name}}, unchanged),
	}
	for machines, want := range map[string]string{
		"ee--": noError, "-ee-": noError, "ej--": noError, "he--": noError, "hn--": noError,
		"e--e": "2 of the first 3", "e3--": "only 2 of 3", "ek--": "on b lacks that flag", "ff--": "--fresh needs all",
		"en--": "on b differs", "em--": "b has met a run", "ue--": "needs --until-finished", "le--": "another length",
		"pe--": "is private", "0e--": "no complete checkpoint", "se--": noError,
	} {
		list := List{"a", "b", "c", "d"}
		v := make(View, len(list))
		for place, letter := range machines {
			v[place] = State{Phase: Meeting, Process: Process{Host: list[place], Processes: 1, MinMachines: 2, Recovers: true, Reached: 3}}
			changes[letter](&v[place])
		}
		if got := fmt.Sprint(Machine{List: list}.whyNoPart(v)); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", machines, got, want)
		}
	}
}

func TestFullRestartRefusesOtherLists(t *testing.T) {
	w, all := trainedFor(t, 3, nil)
	w.killAll()
	w.loseDisk(all[1])
	w.start(w.list, 0)
	w.start(w.list, 1)
	w.pass(2 * time.Second)
	w.exits(w.start(List{"h0", "h1", "x"}, 2), 2*findWithin, "the lists differ")
}

func TestSetAsideKeepsTheFilesOfTheLaterStore(t *testing.T) {
	f := Folder{Dir: t.TempDir()}
	if err := errors.Join(f.Prepare(Note{Plan: Plan{Run: 5, Store: 7, Size: 3}}, t.Logf), os.MkdirAll(f.Job("fit"), 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, winner := range []side{{Run: 6, Store: 6}, {Run: 5, Store: 7}} {
		if aside, err := f.SetAside(Rival{Side: winner}); aside != "" || err != nil {
			t.Errorf("%+v moves the files to %q: %v", winner, aside, err)
		}
	}
	aside, err := f.SetAside(Rival{Side: side{Run: 5, Store: 6}})
	notes, _ := f.Notes()
	if _, missing := os.Stat(filepath.Join(aside, "ps-1/fit")); err != nil || missing != nil || len(notes) > 0 {
		t.Error(err, missing, notes)
	}
}

// A machine of the later store misses the end of the partition, and returns when all launchers start again.
func TestBeatenStoreStaysBeaten(t *testing.T) {
	for seed := range 4 {
		w, all := trainedFor(t, 5, withLeast(3))
		first := w.job()
		w.copyAllTo(all[0])
		w.isolate(all[:3], time.Hour)
		list := slices.Clone(w.list)
		list[2] = w.newHost()
		late := w.start(list, 2)
		w.await("the second store", 2*time.Minute, func() bool { return late.own.Trains() && all[3].own.Trains() })
		w.losePower(all[4])
		clear(w.cuts)
		w.pass(time.Minute + time.Duration(seed)*instant)
		w.killAll()
		w.startAll()
		if w.awaitTraining(); w.jobOf(w.at(0)) != first {
			w.fail("the older store has not continued")
		}
	}
}

// A machine on a third side of a partition has met the store that gives way, and then passes its holders to the winner.
func TestHoldersOfABeatenStoreReplaceNoMachine(t *testing.T) {
	w, all := trainedFor(t, 3, withLeast(2))
	winner := all[0]
	beaten := winner.own.Plan.Store + 1
	winner.addBeaten(beaten)
	winner.learnAll(holders{{Host: "x", Term: winner.own.Term + 1, Store: beaten}})
	if w.pass(time.Minute); winner.exited || !w.trains() {
		w.fail("the older store has not trained undisturbed")
	}
}

func TestPartialRestoreOutlastsAFurtherLoss(t *testing.T) {
	w, all := trainedFor(t, 5, withLeast(3))
	w.startTime = 3 * time.Second
	for _, l := range all[2:] {
		w.losePower(l)
		w.loseDisk(l)
	}
	w.replace(2)
	lost := w.replace(3)
	w.await("the new store", 2*time.Minute, func() bool { return lost.own.hasPlan() })
	w.losePower(lost)
	w.away = []int{3, 4}
	w.awaitTraining()
}

// Each side takes its newcomer for the other's relay. No third broker tells it that the old machine answers again.
func TestTwoBrokersFindEachOtherBehindNewcomers(t *testing.T) {
	for _, size := range []int{3, 4} { // The fourth machine tells the newcomers of the old machines.
		w, all := trainedFor(t, size, nil)
		w.losePower(all[2])
		a, b := w.newHost(), w.newHost()
		for _, near := range []string{"h0", b, "h3"}[:size-1] {
			for _, far := range []string{"h1", a} {
				w.cut(near, far, time.Minute)
			}
		}
		w.pass(20 * time.Second)
		newcomers := []*launcher{w.start(append(List{"h0", b}, w.list[2:]...), 1), w.start(append(List{a}, w.list[1:]...), 0)}
		for _, l := range newcomers {
			w.exits(l, 2*time.Minute, "has that entry and answers")
		}
	}
}

func TestNewRelayFindsAllWaitingMachinesAtOnce(t *testing.T) {
	w, all := trainedFor(t, 8, nil)
	brokers := len(all[0].contacts)
	w.preempt(all[:brokers], instant)
	w.pass(5 * time.Second)
	relay := w.replace(0)
	w.pass(2 * pingEvery)
	for place := brokers; place < len(all); place++ {
		if !relay.view[place].isPresent() {
			w.fail("%s has not found %s", relay.host, all[place].host)
		}
	}
}

// A run without a job gives way to one that has a job. If its job is stored meanwhile, its earlier clock must not make
// the other run stop, too.
func TestRunThatGivesWayCannotWin(t *testing.T) {
	first, second := side{Run: 2, HasJob: true, PartialRun: true}, side{Run: 1, PartialRun: true}
	if !second.givesWayTo(first) {
		t.Fatal("the run without a job stays")
	}
	second.YieldsTo, second.HasJob = first.Run, true
	if first.givesWayTo(second) || !second.givesWayTo(first) {
		t.Error("the decision has changed")
	}
}

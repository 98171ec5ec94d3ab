package launch

import (
	"slices"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// This file has the events of --min-machines, and of replacements that are slow.

// brokers returns the machines that run one.
func (w *world) brokers() []*machine {
	return w.machines[:[]int{1: 1, 2: 1, 3: 3, 4: 3, 5: 5}[min(len(w.machines), 5)]]
}

// drawLeast gives the machines --min-machines.
func (w *world) drawLeast() {
	least := machines.LeastMachines(len(w.machines))
	w.flags.MinMachines = least + w.random.IntN(max(1, len(w.machines)-least))
	w.flags.Wait = 10 * time.Second
	w.note("--min-machines %d", w.flags.MinMachines)
}

// drawAbsent returns some of the candidates, without which the others are still enough for --min-machines.
func (w *world) drawAbsent(candidates []*machine) (absent []*machine) {
	for _, m := range w.shuffled(candidates) {
		next := append(slices.Clone(absent), m)
		brokers, trainers := without(w.brokers(), next...), without(w.trainers(), next...)
		if len(w.machines)-len(next) >= w.flags.MinMachines && 2*len(brokers) > len(w.brokers()) && len(trainers) > 0 && (absent == nil || w.maybe()) {
			absent = next
		}
	}
	return absent
}

func (w *world) startOneByOne(machines ...*machine) {
	for _, m := range w.shuffled(machines) {
		w.start(m)
		w.pause(pick(w, []time.Duration{time.Millisecond, time.Second, 12 * time.Second}))
	}
}

// startWithPart starts the run without some machines. It reports whether the job has finished without them.
func (w *world) startWithPart() (finished bool) {
	if len(w.trainers()) < len(w.machines) { // Machines with another -n wait for all.
		return false
	}
	absent := w.drawAbsent(w.machines)
	present := without(w.machines, absent...)
	w.startOneByOne(present...)
	if w.maybe() { // The store may not exist yet.
		m := pick(w, present)
		w.await("a plan", func() bool { return m.hasSaid(m.name + " is machine") })
		w.pause(300 * time.Millisecond)
		w.kill(m, w.maybe())
		w.start(m)
	}
	w.train(present...)
	if got, want := w.history().Record.Spec.RankCount(), len(w.machines)*present[0].processes; got != want {
		w.Errorf("the job has %d ranks, and would have %d after a full start", got, want)
	}
	if w.random.IntN(4) > 0 {
		return false
	}
	w.finish()
	w.have(succeeded, present...)
	return true
}

// restoreWithPart takes the brokers' majority away, and replaces only as many machines as --min-machines needs.
func (w *world) restoreWithPart() {
	lost := w.majority()
	if w.awaitBackups(); w.maybe() {
		w.notice(time.Millisecond, lost...)
	} else {
		w.allowRestore(without(w.machines, lost...)...)
		w.cut(lost...)
	}
	present := without(w.machines, w.drawAbsent(lost)...)
	for _, m := range lost {
		if slices.Contains(present, m) {
			w.replace(m)
			w.start(m)
		}
	}
	w.train(present...)
	w.have(stillRuns, present...)
}

// replaceWithEmptyBroker cuts the power of the brokers' majority, and brings all but one of those machines back under
// their addresses, with empty disks. The brokers that run then are a majority, but cannot elect a leader.
func (w *world) replaceWithEmptyBroker() {
	w.awaitBackups()
	lost := w.majority()
	present := without(w.machines, lost[0])
	if len(present) < w.flags.MinMachines {
		return
	}
	w.allowRestore(without(w.machines, lost...)...)
	w.cut(lost...)
	for _, m := range lost[1:] {
		w.replaceDisk(m)
	}
	w.startOneByOne(lost[1:]...)
	w.train(present...)
	w.have(stillRuns, present...)
}

// beginSecondRun lets empty machines start while the last one of the run is down. It must not cost the first run a step of
// that machine's backup, nor the second run its folders.
func (w *world) beginSecondRun() {
	w.awaitBackups()
	first, hidden := w.history().Record.SubmissionID(), w.drawAbsent(w.machines)
	if hidden == nil || len(w.trainers()) < len(w.machines) {
		return
	}
	empty := without(w.machines, hidden...)
	w.allowRestore(hidden...)
	floor := w.floor.Swap(0)
	w.cut(w.machines...)
	for _, m := range empty {
		w.replaceDisk(m)
	}
	w.startOneByOne(empty...)
	w.trainPast(0, empty...)
	w.startOnly(hidden...)
	w.failWith("has an earlier one, so this one ends, and both folders are kept", empty...)
	w.have(stillRuns, hidden...)
	w.floor.Store(floor)
	for _, m := range empty {
		w.checkFolderHasSteps(m)
		w.replaceDisk(m)
	}
	if w.recoverUnderScheduler(); w.history().Record.SubmissionID() != first {
		w.Error("the first run has not continued")
	}
}

// preemptReplacements preempts some machines, and then all others at any stage of the replacements that have met the run.
// Each replacement knows only the addresses of the earlier ones. No step may be repeated.
func (w *world) preemptReplacements() {
	all := w.shuffled(w.machines)
	first := all[:1+w.random.IntN(len(all)-1)]
	w.notice(time.Millisecond, first...)
	if w.maybe() { // A replacement is preempted itself.
		m := pick(w, first)
		w.startReplacement(m)
		w.passAnyStage()
		w.notice(time.Millisecond, m)
	}
	var waiting []*machine
	for _, m := range first[:1+w.random.IntN(len(first))] {
		w.startReplacement(m)
		waiting = append(waiting, m)
		w.pause(pick(w, []time.Duration{time.Millisecond, 2 * time.Second}))
	}
	last, gone := without(all, first...), without(first, waiting...)
	if len(without(w.brokers(), gone...)) > 0 { // Otherwise the launchers have no relay, and cannot meet.
		w.await("a replacement to meet the run", func() bool { return slices.ContainsFunc(waiting, w.hasMetRun) })
		w.passAnyStage()
		started := time.AfterFunc(pick(w, []time.Duration{0, 3 * time.Second}), catchUp(waiting))
		defer started.Stop()
		apart := time.Millisecond
		if len(without(w.brokers(), waiting...)) < len(w.brokers()) {
			apart = pick(w, []time.Duration{time.Millisecond, 2 * time.Second})
		}
		w.notice(apart, last...)
		gone = append(gone, last...)
	}
	catchUp(waiting)()
	for _, m := range gone {
		w.replace(m)
		w.start(m)
	}
	w.recoverUnderScheduler()
}

// startReplacement starts a new machine, which may have a lagging broker and a slow link.
func (w *world) startReplacement(m *machine) {
	w.replace(m)
	w.start(m)
	m.lags.Store(w.maybe())
	m.slowness.Store(int64(pick(w, []time.Duration{0, 0, 50 * time.Millisecond})))
}

// passAnyStage lets a replacement come as far as its handshake, its fetches, its start or its training.
func (w *world) passAnyStage() {
	w.pause(pick(w, []time.Duration{time.Millisecond, time.Second, 4 * time.Second, 15 * time.Second}))
}

// catchUp returns a function that lets the brokers of the machines' present launchers catch up.
func catchUp(machines []*machine) func() {
	var boots []*boot
	for _, m := range machines {
		boots = append(boots, m.boot)
	}
	return func() {
		for _, b := range boots {
			b.lags.Store(false)
		}
	}
}

func (w *world) folderOf(m *machine) machines.Folder {
	return machines.Folder{Dir: m.dir, Place: slices.Index(w.machines, m)}
}

func (w *world) hasMetRun(m *machine) bool {
	return w.folderOf(m).Met().Run != 0 || m.hasSaid(m.name+" is machine")
}

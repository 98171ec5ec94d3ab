package launch

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/internal/test/tier"
)

// batches are the ways in which a cloud reclaims several machines. They check the table of losses in
// docs/failures.md.
var batches = []event{
	{"two machines lose power", (*world).cutTwo},
	{"notices come in waves", (*world).noticeInWaves},
	{"many machines lose power", (*world).cutMany},
	{"two machines get a notice", (*world).noticeTwo},
	{"notices and power cuts come in waves", (*world).reclaimInWaves},
	{"the last old machines get a notice", (*world).preemptReplacements},
}

func TestBatchSchedules(t *testing.T) {
	for seed := range tier.Schedules(t, tier.Pick(2, 40, 1000)) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			inWorld(t, seed, func(w *world) {
				w.flags.UntilFinished = true
				w.flags.Replicas = pick(w, []int{1, 2})
				w.note("--replicas %d", w.flags.Replicas)
				for range pick(w, []int{5, 5, 5, 6, 6, 7, 8}) {
					w.addMachine(1)
				}
				if seed >= len(batches) && w.maybe() {
					w.drawLeast()
				}
				events := []event{batches[seed%len(batches)]}
				if seed%7 == 6 {
					events = append(events, pick(w, batches))
				}
				for _, e := range events {
					w.settleWithBackups()
					w.note("== %s", e.name)
					e.happen(w)
				}
				w.startMissing()
				w.train(w.machines...)
				w.finishAll()
				w.checkModel(pick(w, w.machines))
			})
		})
	}
}

// backupStep returns the step of the machine's local backup, or 0 if it has none of the job's history.
func (w *world) backupStep(m *machine) uint64 {
	b, f, err := export.OpenLocalBackup(m.dir, jobName, func(string) {})
	if err != nil {
		return 0
	}
	defer f.Close()
	if w.history().Disowns(b) {
		return 0
	}
	return b.Step()
}

func (w *world) settleWithBackups() {
	w.settle()
	w.await("a third copy", func() bool { return len(w.files(fmt.Sprintf("gen-*-%d.shard-0.db", w.history().Step()))) >= 3 })
	w.awaitBackups()
}

func (w *world) awaitBackups() {
	for _, m := range w.machines {
		w.await("a local backup on "+m.name, func() bool { return w.backupStep(m) > 0 })
	}
	w.floor.Store(w.reached.Load())
}

// allowRestore lets the job go back to the latest local backup of the given machines.
func (w *world) allowRestore(keepers ...*machine) {
	var latest uint64
	for _, m := range keepers {
		latest = max(latest, w.backupStep(m))
	}
	w.floor.Store(latest)
}

// checkModel compares the model in a machine's folder with the model of an undisturbed run.
func (w *world) checkModel(m *machine) {
	saved, err := (&localrun.Run{Dir: m.dir}).Open(w.Context(), jobName)
	w.check(err)
	files, err := saved.Checkpoint(w.Context(), func(string) {})
	w.check(err)
	defer files.Close()
	params, err := export.Params(w.Context(), files)
	w.check(err)
	steps := files.State.SavedSteps()
	if want := slices.Repeat([]float32{firstValue - float32(steps)}, modelSize); !files.State.Finished || !slices.Equal(params, want) {
		w.Errorf("the model of step %d on %s is %v; finished: %v", steps, m.name, params, files.State.Finished)
	}
}

func (w *world) cut(machines ...*machine) {
	for _, m := range machines {
		w.kill(m, true)
	}
}

// replace gives a place a machine with an empty disk, and maybe with a new address. Only the launchers that start
// afterwards have that address in their lists.
func (w *world) replace(m *machine) {
	if w.replaceDisk(m); w.maybe() {
		return
	}
	w.note("%s-new takes the place of %[1]s", m.name)
	m.name += "-new"
	list := strings.Split(w.flags.Machines, ",")
	list[slices.Index(w.machines, m)] = m.name
	w.flags.Machines = strings.Join(list, ",")
}

// replaceSome replaces none, some or all of the machines.
func (w *world) replaceSome(machines ...*machine) {
	chance := pick(w, []float64{0, 0.5, 1})
	for _, m := range machines {
		if w.random.Float64() < chance {
			w.replace(m)
		}
	}
}

// continueWithout checks that the other machines train on by themselves, and that the status names the absent ones.
func (w *world) continueWithout(lost ...*machine) {
	w.Helper()
	others := without(w.machines, lost...)
	w.train(others...)
	w.have(stillRuns, others...)
	w.await("the report of the absent machines", func() bool {
		report := absenceOn(others[0])
		return len(report.Machines) == len(lost) && len(report.Jobs) == 0
	})
	w.floor.Store(w.reached.Load())
}

func absenceOn(m *machine) localrun.Absence { return (&localrun.Run{Dir: m.dir}).Absence() }

// stands waits until the status on a machine says that the job needs others.
func (w *world) stands(on *machine) {
	w.Helper()
	w.await("the report that the job stands", func() bool { return absenceOn(on).Jobs[jobName].Wait.Names != nil })
}

func (w *world) cutTwo() {
	lost, before := w.shuffled(w.machines)[:2], w.history().State
	fallback, _ := before.FallbackOfNewest()
	w.floor.Store(fallback.Step)
	w.cut(lost...)
	w.continueWithout(lost...)
	if w.history().State.RestoredAt != before.RestoredAt {
		w.Error("the job has needed a restore")
	}
	w.replaceSome(lost...)
}

func (w *world) noticeTwo() {
	leaving := w.shuffled(w.machines)[:2]
	w.notice(pick(w, []time.Duration{time.Millisecond, 3 * time.Second}), leaving...)
	w.continueWithout(leaving...)
	w.replaceSome(leaving...)
}

// drawWaves divides from three to all but one of the machines into waves.
func (w *world) drawWaves() (waves [][]*machine, others []*machine) {
	all := w.shuffled(w.machines)
	count := 3 + w.random.IntN(len(all)-3)
	for left := all[:count]; len(left) > 0; {
		size := 1 + w.random.IntN(len(left))
		waves = append(waves, left[:size])
		left = left[size:]
	}
	return waves, all[count:]
}

// noticeInWaves takes each machine's disk away when its launcher has ended. No step may be repeated.
func (w *world) noticeInWaves() {
	waves, others := w.drawWaves()
	for _, wave := range waves {
		w.floor.Store(w.reached.Load())
		w.notice(pick(w, []time.Duration{time.Millisecond, 2 * time.Second}), wave...)
		for _, m := range wave {
			w.replace(m)
		}
		w.pause(pick(w, []time.Duration{time.Millisecond, 6 * time.Second}))
	}
	if w.have(stillRuns, others...); w.workingCluster() == nil {
		w.stands(others[0])
	}
}

func (w *world) cutMany() {
	waves, others := w.drawWaves()
	lost := slices.Concat(waves...)
	if len(w.machines) > 5 && w.maybe() { // The store keeps its majority.
		lost = slices.Concat(w.shuffled(w.machines[:5])[:2], w.machines[5:])
		others = without(w.machines, lost...)
	}
	w.allowRestore(others...)
	if w.cut(lost...); w.workingCluster() == nil {
		w.stands(others[0])
		w.replaceSome(lost...)
		w.recoverUnderScheduler()
		return
	}
	w.continueWithout(lost...)
	w.replaceSome(lost...)
	w.rejoin()
}

// rejoin starts the absent machines, which must join the job's present history.
func (w *world) rejoin() {
	before := w.history().State
	w.startMissing()
	w.train(w.machines...)
	if after := w.history().State; after.RestoredAt != before.RestoredAt || !slices.Equal(after.Forks, before.Forks) {
		w.Errorf("the returning machines have changed the history from %v to %v", before.Forks, after.Forks)
	}
}

// reclaimInWaves gives a wave no notice, too short a one, or enough time.
func (w *world) reclaimInWaves() {
	waves, others := w.drawWaves()
	w.allowRestore(others...)
	for _, wave := range waves {
		if notice := pick(w, []time.Duration{0, 2 * time.Second, machines.Silence}); notice > 0 {
			for _, m := range wave {
				w.note("%s gets SIGTERM", m.name)
				m.signal()
			}
			w.pause(notice)
		}
		w.cut(wave...)
		w.replaceSome(wave...)
		w.pause(pick(w, []time.Duration{time.Second, 15 * time.Second}))
	}
	w.recoverUnderScheduler()
}

package launch

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// event is something that happens to a run whose machines all work. It checks the statuses that
// docs/failures.md gives.
type event struct {
	name   string
	happen func(*world)
}

// After each of these events, the machines that have ended start again.
var disturbances = []event{
	{"a script crashes", (*world).crashScript},
	{"a machine is lost", (*world).loseMachine},
	{"a machine gets a notice", (*world).noticeOne},
	{"the brokers' majority gets a notice", (*world).noticeMajority},
	{"all get a notice", (*world).noticeAll},
	{"all are killed", (*world).killAll},
	{"a command stops the job", (*world).stopByCommand},
	{"the scripts fail everywhere", (*world).failEverywhere},
	{"the store is lost", (*world).loseStore},
	{"failures overlap", (*world).overlapFailures},
}

var endings = []event{
	{"the job finishes", (*world).finishAll},
	{"the scripts of a machine fail", (*world).finishWithFailedScripts},
	{"a script fails after the last step", (*world).failAfterLastStep},
	{"a machine returns too late", (*world).returnTooLate},
	{"a GPU is faulty", (*world).breakGPU},
	{"the data are bad", (*world).breakData},
	{"the majority never returns", (*world).abandon},
}

// The first 20 schedules have every disturbance and every ending, with and without --until-finished.
func TestSchedules(t *testing.T) {
	found := []int{7500294, 7500473, 7700356} // These have failed.
	for _, seed := range slices.AppendSeq(found, tier.Schedules(t, tier.Pick(20, 200, 2000))) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			inWorld(t, seed, func(w *world) {
				w.drawFlags(seed%2 == 0)
				events := []event{disturbances[seed/2%len(disturbances)]}
				if seed >= 20 && len(w.machines) > 2 && w.maybe() {
					if w.drawLeast(); w.startWithPart() {
						return
					}
				}
				for range min(2, seed/20) {
					events = append(events, pick(w, w.furtherDisturbances()))
				}
				for _, e := range append(events, endings[seed/2%len(endings)]) {
					w.settle()
					w.note("== %s", e.name)
					e.happen(w)
				}
			})
		})
	}
}

// furtherDisturbances adds those that need the world's flags, and makes them as likely as the others.
func (w *world) furtherDisturbances() []event {
	var further []event
	if w.flags.UntilFinished && len(w.machines) > 2 {
		further = append(further, event{"the last old machines get a notice", (*world).preemptReplacements})
	}
	if w.flags.UntilFinished {
		further = append(further, event{"a command ends the waiting launchers", (*world).stopWhileWaiting})
	}
	if w.flags.UntilFinished && w.flags.MinMachines > 0 {
		further = append(further, event{"a part restores the job", (*world).restoreWithPart}, event{"a second run begins", (*world).beginSecondRun},
			event{"a replacement has an empty broker", (*world).replaceWithEmptyBroker})
	}
	return slices.Concat(disturbances, slices.Repeat(further, 4))
}

func pick[T any](w *world, from []T) T { return from[w.random.IntN(len(from))] }

func (w *world) maybe() bool { return w.random.IntN(2) == 0 }

func (w *world) pause(most time.Duration) { time.Sleep(time.Duration(w.random.Int64N(int64(most)))) }

func (w *world) shuffled(machines []*machine) []*machine {
	machines = slices.Clone(machines)
	w.random.Shuffle(len(machines), reflect.Swapper(machines))
	return machines
}

func without(machines []*machine, others ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return slices.Contains(others, m) })
}

// drawFlags makes a list of two to five machines, of which at least two train.
func (w *world) drawFlags(untilFinished bool) {
	w.flags.UntilFinished = untilFinished
	w.flags.Replicas = pick(w, []int{1, 1, 2})
	w.flags.Notice = new(pick(w, []time.Duration{0, defaultNotice, defaultNotice}))
	processes := slices.Repeat([]int{pick(w, []int{1, 1, 2})}, pick(w, []int{2, 3, 3, 3, 4, 5}))
	if len(processes) > 2 && w.maybe() {
		processes[w.random.IntN(len(processes))] = 0
	}
	w.note("-n %v --until-finished=%v --replicas %d --notice %v", processes, untilFinished, w.flags.Replicas, w.flags.notice())
	for _, n := range processes {
		w.addMachine(n)
	}
}

func (w *world) trainers() []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.processes == 0 })
}

// dispensable returns a machine without which the others continue.
func (w *world) dispensable() *machine {
	if len(w.machines) == 2 {
		return w.machines[1]
	}
	return pick(w, w.machines)
}

// majority returns machines that have a majority of the brokers.
func (w *world) majority() []*machine {
	if len(w.machines) == 2 {
		return w.machines[:1]
	}
	if len(w.machines) < 5 {
		return w.shuffled(w.machines[:3])[:2]
	}
	return w.shuffled(w.machines[:5])[:3]
}

// operator returns the link of a command.
func (w *world) operator() memoryLink {
	c := w.workingCluster()
	if c == nil {
		w.Fatal("the brokers have no majority")
	}
	return memoryLink{c, w.Context()}
}

func (w *world) history() *localrun.History {
	rec, err := admin.Job(w.Context(), w.operator(), jobName)
	w.check(err)
	h, err := localrun.ReadHistory(w.Context(), w.operator(), rec)
	w.check(err)
	return h
}

// startMissing starts the machines that are down, in any order and with delays.
func (w *world) startMissing() {
	for _, m := range w.shuffled(w.machines) {
		if m.boot == nil || !m.runs() {
			w.pause(pick(w, []time.Duration{time.Millisecond, time.Second, time.Second, 7 * time.Second}))
			w.start(m)
		}
	}
}

// settle brings all machines to work, and returns at some time after a checkpoint that they have made together. No later
// step may be repeated then, unless an event allows that.
func (w *world) settle() {
	w.startMissing()
	w.await("all machines to work", w.allWork)
	w.train(w.machines...)
	step := w.reached.Load()
	w.await("a checkpoint", func() bool { return w.history().Step() > step })
	w.pause(3 * stepTime)
	w.have(stillRuns, w.machines...)
	w.floor.Store(w.reached.Load())
}

// allWork reports whether each machine has a shard, and has trained if it has scripts.
func (w *world) allWork() bool {
	if w.workingCluster() == nil {
		return false
	}
	s, _ := w.operator().Status(w.Context(), nil)
	for place, m := range w.machines {
		isOwn := func(x watch.Shard) bool { return x.Node == machines.ServerName(place) }
		if !m.runs() || m.cluster.Load() == nil || m.processes > 0 && m.steps.Load() == 0 || !slices.ContainsFunc(s.Shards, isOwn) {
			return false
		}
	}
	return s.State == watch.Running && s.Live() == len(w.trainers())*w.trainers()[0].processes
}

// train waits until those of the machines that have scripts have made further steps.
func (w *world) train(machines ...*machine) {
	w.Helper()
	var wanted []int64
	for _, m := range machines {
		wanted = append(wanted, m.steps.Load()+2*int64(m.processes))
	}
	for i, m := range machines {
		w.await("steps on "+m.name, func() bool { return m.steps.Load() >= wanted[i] })
	}
}

// have checks the status of launchers. Unless that is stillRuns, it first waits for their end.
func (w *world) have(status int32, machines ...*machine) {
	w.Helper()
	for _, m := range machines {
		w.await("the end of "+m.name, func() bool { return status == stillRuns || !m.runs() })
		if got := m.status.Load(); got != status {
			w.Fatalf("%s has the status %d, want %d", m.name, got, status)
		}
	}
}

func (w *world) allowRollback() { w.floor.Store(min(w.floor.Load(), w.history().Step())) }

// notice sends SIGTERM to machines, with pauses of up to the given length, and waits for their end.
func (w *world) notice(apart time.Duration, machines ...*machine) {
	w.Helper()
	for _, m := range w.shuffled(machines) {
		w.note("%s gets SIGTERM", m.name)
		m.signal()
		w.pause(apart)
	}
	w.have(terminated, machines...)
}

func (w *world) inject(f fault, machines ...*machine) {
	for _, m := range machines {
		w.note("the script on %s has the fault %q", m.name, f)
		m.fault.Store(f)
	}
}

func (w *world) crashScript() {
	m := pick(w, w.trainers())
	w.inject(crashesOnce, m)
	w.train(m)
}

func (w *world) loseMachine() {
	m := w.dispensable()
	w.allowRollback()
	w.kill(m, w.maybe())
	if w.maybe() {
		w.replaceDisk(m)
	}
	if w.maybe() {
		w.train(without(w.machines, m)...)
	}
	w.have(stillRuns, without(w.machines, m)...)
}

func (w *world) noticeOne() {
	m := w.dispensable()
	w.await("a step without a checkpoint", func() bool { return w.reached.Load() == w.history().Step()+1 })
	w.floor.Store(w.reached.Load())
	w.notice(time.Millisecond, m)
	w.replaceDisk(m)
	w.train(without(w.machines, m)...)
	w.have(stillRuns, without(w.machines, m)...)
}

func (w *world) noticeMajority() {
	leaving := w.majority()
	w.notice(pick(w, []time.Duration{time.Millisecond, 4 * time.Second}), leaving...)
	for _, m := range leaving {
		w.replaceDisk(m)
	}
	if others := without(w.machines, leaving...); w.flags.UntilFinished {
		w.pause(10 * time.Second)
		w.have(stillRuns, others...)
	} else {
		w.have(succeeded, others...)
	}
}

func (w *world) noticeAll() { w.notice(200*time.Millisecond, w.machines...) }

func (w *world) killAll() {
	w.allowRollback()
	for _, m := range w.machines {
		w.kill(m, true)
	}
}

func (w *world) stopByCommand() {
	w.mayEnd.Store(true)
	_, err := stopJob(w.Context(), w.operator(), w.history().Record)
	w.check(err)
	w.have(succeeded, w.machines...)
	w.mayEnd.Store(false)
}

// stopWhileWaiting gives the job up on one of the machines that have lost the brokers' majority.
func (w *world) stopWhileWaiting() {
	lost := w.majority()
	others := without(w.machines, lost...)
	if w.maybe() {
		w.notice(time.Millisecond, lost...)
	} else {
		w.allowRollback()
		w.cut(lost...)
	}
	m := pick(w, others)
	w.stands(m)
	w.mayEnd.Store(true)
	w.check((&localrun.Run{Dir: m.dir}).EndLaunchers(w.Context()))
	w.have(succeeded, others...)
	w.mayEnd.Store(false)
}

func (w *world) failEverywhere() {
	w.inject(crashes, w.machines...)
	w.have(failed, w.machines...)
}

// loseStore takes the disks of the brokers' majority. The job may go back to a local backup, but must not start over.
func (w *world) loseStore() {
	lost := w.majority()
	others := without(w.machines, lost...)
	w.await("a local backup", func() bool {
		return len(w.machines) == 2 || rundir.Exists(export.LocalBackupPath(others[0].dir, jobName))
	})
	w.floor.Store(1)
	for _, m := range lost {
		w.kill(m, w.maybe())
		w.replaceDisk(m)
	}
	if w.flags.UntilFinished {
		return
	}
	time.Sleep(machines.Silence + time.Second)
	for _, m := range others { // The new machines must see each other first. One alone would get the store from these.
		m.slowness.Store(int64(100 * time.Millisecond))
	}
	for _, m := range lost {
		w.start(m)
	}
	w.have(failed, lost...) // Their scripts would submit the job again.
	for _, m := range others {
		m.slowness.Store(0)
		m.signal()
	}
	w.have(failed, others...) // They cannot take a checkpoint.
}

// overlapFailures does not wait between its events, so a launcher may have any status that [world.start] accepts. A
// scheduler then starts the machines again until all work.
func (w *world) overlapFailures() {
	w.allowRollback()
	var signalled []*boot
	for range 4 {
		switch m, what := pick(w, w.machines), w.random.IntN(2); {
		case !m.runs():
			w.start(m)
		case what == 0:
			w.kill(m, w.maybe())
		default:
			w.note("%s gets SIGTERM", m.name)
			m.signal()
			signalled = append(signalled, m.boot)
		}
		w.pause(4 * time.Second)
	}
	w.recoverUnderScheduler(signalled...)
}

// recoverUnderScheduler starts the machines that end, until all work and the given launchers have ended.
func (w *world) recoverUnderScheduler(signalled ...*boot) {
	var since time.Time
	w.await("the run to recover", func() bool {
		if w.startMissing(); slices.ContainsFunc(signalled, (*boot).runs) || !w.allWork() || since.IsZero() {
			since = time.Now()
		}
		return time.Since(since) > 3*stepTime
	})
}

// finish finishes the job as opt.stop() does.
func (w *world) finish() {
	w.await("the job's end", func() bool {
		if c := w.workingCluster(); c != nil {
			_ = w.operator().askCoordinator(w.Context(), "finish", fmt.Sprint(w.reached.Load()+1), nil) // The next turn asks again.
		}
		return w.mayEnd.Load()
	})
}

func (w *world) finishAll() {
	w.finish()
	w.have(succeeded, w.machines...)
}

func (w *world) finishWithFailedScripts() {
	m := pick(w, w.trainers())
	w.inject(crashes, m)
	w.await("the last restart", func() bool { return m.hasSaid("this machine keeps serving") })
	w.inject(healthy, m)
	w.train(without(w.machines, m)...)
	if w.flags.UntilFinished {
		w.train(m)
	}
	w.finishAll()
}

func (w *world) failAfterLastStep() {
	m := pick(w, w.trainers())
	w.inject(failsToSave, m)
	w.finish()
	w.have(failed, m)
	w.have(succeeded, without(w.machines, m)...)
}

func (w *world) returnTooLate() {
	m := w.dispensable()
	w.allowRollback()
	w.kill(m, w.maybe())
	w.train(without(w.machines, m)...)
	w.finish()
	w.have(succeeded, without(w.machines, m)...)
	w.start(m)
	w.have(failed, m)
}

func (w *world) breakGPU() {
	m := pick(w, w.trainers())
	w.allowRollback()
	w.inject(computesNaN, m)
	if !w.flags.UntilFinished {
		w.have(failed, w.machines...)
		return
	}
	w.await("the warning", func() bool { return m.hasSaid("the hardware of " + m.name + " may be faulty") })
	w.finishAll()
}

// breakData lets the other machines get a NaN too, when they repeat the step without the first one.
func (w *world) breakData() {
	m := pick(w, w.trainers())
	w.allowRollback()
	w.inject(computesNaN, m)
	w.await("the halt", func() bool { return !m.runs() || m.hasSaid("resumes from its checkpoint on the other machines") })
	w.inject(computesNaN, w.machines...)
	w.have(failed, w.machines...)
}

func (w *world) abandon() {
	leaving := w.majority()
	w.notice(time.Second, leaving...)
	if others := without(w.machines, leaving...); w.flags.UntilFinished {
		w.have(failed, others...)
	} else {
		w.have(succeeded, others...)
	}
}

package launch

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// files returns the paths in the job's folders on the present machines that match a pattern.
func (w *world) files(pattern string) (paths []string) {
	for place, m := range w.machines {
		if m.runs() {
			found, _ := filepath.Glob(filepath.Join(machines.Folder{Dir: m.dir, Place: place}.Job(jobName), pattern))
			paths = append(paths, found...)
		}
	}
	return paths
}

// loseWithOnlyParts trains to step 40, and cuts the power of c, which alone has a part of the checkpoints.
func (w *world) loseWithOnlyParts() (backup uint64) {
	w.await("step 41", func() bool { return w.reached.Load() == 41 && w.history().Step() == 40 })
	w.allowRestore(w.machines[:2]...)
	w.cut(w.machines[2])
	for _, path := range w.files("gen-*.shard-0.db") {
		w.check(os.Remove(path))
	}
	w.stands(w.machines[1])
	return w.floor.Load()
}

func TestRestoreWithoutTheAbsent(t *testing.T) {
	inRun(t, 3, true, func(w *world) {
		backup := w.loseWithOnlyParts()
		cost := fmt.Sprintf("Replacing c takes the job back to step %d, which costs %d more steps", backup, 40-backup)
		if wait := absenceOn(w.machines[1]).Jobs[jobName].Wait; !strings.HasPrefix(wait.Text, "c, which") || !strings.Contains(wait.Hint, cost) {
			w.Errorf("the job waits for %+v", wait)
		}
		if time.Sleep(time.Duration(40-backup) * stepTime); w.machines[0].hasSaid("the run cannot continue") {
			w.Error("the launchers have not waited as long as the lost steps took")
		}
		if time.Sleep(25 * time.Second); w.history().State.RestoredAt == 0 {
			w.Error("the launchers wait a second time")
		}
		w.continueWithout(w.machines[2])
		w.await("the later parts", func() bool { return w.files("left-behind/gen-*-40.shard-1.db") != nil })
		w.rejoin()

		w.allowRollback() // Now only the machine that has the old history keeps its disk.
		w.await("a backup of the new history", func() bool { return w.backupStep(w.machines[2]) > 0 })
		for _, m := range w.machines[:2] {
			w.kill(m, false)
			w.replaceDisk(m)
		}
		if w.recoverUnderScheduler(); w.reached.Load() >= 40 {
			w.Errorf("the old history is back, at step %d", w.reached.Load())
		}
	})
}

func TestJobWaitsForTheAbsentWithoutUntilFinished(t *testing.T) {
	tier.Long(t)
	inRun(t, 3, false, func(w *world) {
		w.loseWithOnlyParts()
		w.floor.Store(40)
		time.Sleep(90 * time.Second)
		w.says(w.machines[0], `job "fit" is stalled, and needs c`)
		w.rejoin()
	})
}

func TestWaitingReplacementNamesTheNeededMachines(t *testing.T) {
	inRun(t, 5, true, func(w *world) {
		lost, old := w.machines[:3], w.machines[3]
		w.notice(time.Millisecond, lost...)
		for _, m := range lost {
			w.replaceDisk(m)
		}
		w.check(os.WriteFile(filepath.Join(lost[0].dir, export.LocalBackupDir), nil, 0o600)) // It cannot fetch the job's files.
		w.start(lost[0])
		var s watch.Status
		w.await("a status on the replacement", func() bool {
			run, job := localrun.OnReplacement(lost[0].dir)
			s, _ = absenceOn(lost[0]).Status(job)
			return run != nil && slices.Equal(s.AbsentMachines, []string{"b", "c"})
		})
		w.await("the same report on an old machine", func() bool { return absenceOn(old).Jobs[jobName].Wait.Text == s.WaitingFor.Text })
		if s.Job != jobName || !slices.Equal(s.NeededMachines, []string{"b", "c"}) || !strings.Contains(s.WaitingFor.Hint, "status on d and e") {
			w.Errorf("job %q needs %v: %+v", s.Job, s.NeededMachines, s.WaitingFor)
		}
		if there, _ := absenceOn(old).Status(jobName); there.Step == 0 || !strings.Contains(there.WaitingFor.Hint, "Replacing b and c") {
			w.Errorf("the old machine shows step %d and %+v", there.Step, there.WaitingFor)
		}
		w.check(os.Remove(filepath.Join(lost[0].dir, export.LocalBackupDir)))
		w.await("the step on the replacement", func() bool { s, _ := absenceOn(lost[0]).Status(jobName); return s.Step > 0 })
		w.recoverUnderScheduler()
		w.await("the end of that report", func() bool { run, _ := localrun.OnReplacement(lost[0].dir); return run == nil })
	})
}

func TestLostMajority(t *testing.T) {
	for seed, e := range []event{{"an empty broker comes", (*world).replaceWithEmptyBroker}, {"stop", (*world).stopWhileWaiting}} {
		t.Run(e.name, func(t *testing.T) {
			inWorld(t, seed, func(w *world) {
				w.flags.UntilFinished, w.flags.MinMachines = true, 3
				for range 4 {
					w.addMachine(1)
				}
				w.settle()
				e.happen(w)
			})
		})
	}
}

func TestNewRunReportsNoAbsentMachines(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		for range 3 {
			w.addMachine(1)
		}
		first := w.machines[0]
		w.start(first)
		w.says(first, "waiting for b and c")
		if _, err := os.Stat(machines.Folder{Dir: first.dir}.Launcher()); err == nil {
			w.Error("the launcher has written to its folder before the run has begun")
		}
	})
}

package launch

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/local/export"
	"tributary/internal/test/tier"
)

// inList calls test with a world in which the machines are down, and have --until-finished and --min-machines.
func inList(t *testing.T, size, least int, test func(*world)) {
	inWorld(t, 0, func(w *world) {
		w.flags.UntilFinished, w.flags.MinMachines = true, least
		w.flags.Wait = 10 * time.Second
		for range size {
			w.addMachine(1)
		}
		test(w)
	})
}

func (w *world) startOnly(machines ...*machine) { w.startWith(func(*Cmd) {}, machines...) }

// trainPast waits until the job has a checkpoint after the given step, and the machines train.
func (w *world) trainPast(step uint64, machines ...*machine) {
	w.Helper()
	w.train(machines...)
	w.await("a checkpoint", func() bool { return w.history().Step() > step })
	w.floor.Store(w.reached.Load())
}

func TestStartWithPart(t *testing.T) {
	inList(t, 4, 3, func(w *world) {
		a, others := w.machines[0], w.machines[1:]
		w.startOnly(others...)
		w.train(others...)
		w.says(others[2], "starting without a (--min-machines)")
		w.says(others[2], "up to 2 times as long; a new job with --bundle 3 takes 1.33 times as long")
		if ranks := w.history().Record.Spec.RankCount(); ranks != 4 {
			w.Errorf("the job has %d ranks", ranks)
		}
		w.start(a, func(c *Cmd) { c.Nproc = 2 })
		w.says(a, "warning: -n or --bundle differs")
		w.train(a)
		w.finishAll()
	})
}

func TestMachineThatNeverComesChangesNoStatus(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		w.unknown = "a"
		present := w.machines[1:]
		w.startOnly(present...)
		w.train(present...)
		w.finish()
		w.have(succeeded, present...)
	})
}

func TestCrashBeforeThePartialStoreExists(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		present := w.machines[1:]
		w.refusesStandIns.Store(true)
		w.startOnly(present...)
		w.says(present[0], "waiting for the brokers")
		w.cut(present...)
		w.refusesStandIns.Store(false)
		w.startOnly(present...)
		w.train(present...)
	})
}

// The brokers' folders belong to the new store after the crash, but only stand-ins can complete it.
func TestCrashBeforeTheRestoredStoreExists(t *testing.T) {
	tier.Long(t)
	inList(t, 3, 2, func(w *world) {
		a, b := w.machines[0], w.machines[1]
		w.settleWithBackups()
		w.allowRestore(a)
		w.refusesStandIns.Store(true)
		w.cut(w.machines[1:]...)
		w.replaceDisk(b)
		b.name, w.flags.Machines = "b2", "a,b2,c"
		w.start(b)
		w.says(b, "waiting for the brokers")
		w.cut(a, b)
		w.refusesStandIns.Store(false)
		w.startOnly(a, b)
		w.train(a, b)
	})
}

func TestCostOfAbsence(t *testing.T) {
	for _, c := range []struct {
		ranks, processes, all, present int
		want                           string
	}{
		{8, 2, 4, 3, "up to 2 times as long; a new job with --bundle 3 takes 1.33 times as long, and has 24 batches in a step, so make them smaller"},
		{24, 2, 4, 3, "up to 1.33 times as long"}, // That advice was followed.
		{8, 1, 8, 6, "up to 2 times as long; a new job with --bundle 3 takes 1.33 times as long, and has 24 batches in a step, so make them smaller"},
		{6, 1, 6, 3, "up to 2 times as long"},
		{3, 1, 4, 3, ""},
	} {
		if got := strings.TrimPrefix(costOfAbsence(c.ranks, c.processes, c.all, c.present), "until then a step takes "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestPartWaitsForKeysAndEqualMachines(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		b, c := w.machines[1], w.machines[2]
		keys := filepath.Join(b.dir, keysDir)
		w.check(os.Remove(keys))
		w.start(b)
		w.start(c, func(c *Cmd) { c.Nproc = 2 })
		w.says(b, "to start without a, create the keys with: tributary keys "+keys+" --address a:24222,b:24222,c:24222")
		w.check(os.Symlink(w.keys, keys))
		w.says(b, "-n or --bundle on c differs from that on b")
		time.Sleep(20 * time.Second)
		w.notice(time.Millisecond, c)
		if b.hasSaid("b is machine") {
			w.Error("unequal machines have started")
		}
		w.start(c)
		w.train(b, c)
	})
}

func TestSecondRunGivesWay(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		w.settle()
		w.beginSecondRun()
	})
}

func TestRestoreWithPart(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		a, b := w.machines[0], w.machines[1]
		w.settleWithBackups()
		w.await("step 41", func() bool { return w.reached.Load() == 41 && w.history().Step() == 40 })
		w.allowRestore(a)
		backup := w.floor.Load()
		for _, path := range w.files("gen-*.shard-0.db") {
			w.check(os.Remove(path))
		}
		w.cut(w.machines[1:]...)
		w.stands(a)
		w.replaceDisk(b)
		w.flags.Machines = "a,b2,c"
		b.name = "b2"
		w.start(b)
		w.says(b, fmt.Sprintf("the present machines restore job %q at step %d", jobName, backup))
		if time.Sleep(time.Duration(40-backup-8) * stepTime); a.hasSaid("the run cannot continue") {
			w.Error("the launchers have not waited as long as the lost steps took")
		}
		w.train(a, b)
		w.rejoin()
	})
}

func TestLateMachineSeesTheEnd(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		for _, m := range w.machines {
			m.dir = w.machines[0].dir
		}
		w.startOnly(w.machines[1:]...)
		w.train(w.machines[1:]...)
		w.finish()
		w.have(succeeded, w.machines[1:]...)
		w.start(w.machines[0])
		w.have(succeeded, w.machines[0])
		if _, err := os.Stat(export.LocalBackupPath(w.machines[0].dir, jobName)); err == nil {
			w.Error("the shared folder has a local backup")
		}
	})
}

func (w *world) checkFolderHasSteps(m *machine) {
	w.Helper()
	if h, err := (&localrun.Run{Dir: m.dir}).History(jobName); err != nil || h.Step() == 0 {
		w.Errorf("the folder of %s has lost its job: %v", m.name, err)
	}
}

func TestPartStartsAgainAfterItsJobWasDeleted(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		present := w.machines[1:]
		w.startOnly(present...)
		w.train(present...)
		store := w.workingCluster().store
		w.notice(time.Millisecond, present...)
		time.Sleep(time.Minute) // The servers' leases expire.
		deletion, err := admin.PlanDeletion(w.Context(), store, jobName, true)
		w.check(err)
		w.check(deletion.Do(w.Context(), store, func() {}))
		for _, m := range present {
			w.check(os.RemoveAll(w.folderOf(m).Job(jobName)))
		}
		w.startOnly(present...)
		w.train(present...)
	})
}

package launch

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
	"tributary/job/jobfile"
)

// waitWithOne preempts a and b of three machines, and returns the replacement of a, which waits with the old machine c.
func (w *world) waitWithOne(prepare func(a, c *machine)) (a, c *machine) {
	a, c = w.machines[0], w.machines[2]
	w.notice(time.Millisecond, w.machines[:2]...)
	w.says(c, "waits for the others")
	w.replaceDisk(a)
	w.replaceDisk(w.machines[1])
	a.name, w.flags.Machines = "a2", "a2,b,c"
	prepare(a, c)
	w.start(a)
	return a, c
}

// fillUp gives the places of b and c new machines. The waiting one does not know their addresses.
func (w *world) fillUp() {
	w.flags.Machines = "a2,b2,c2"
	for _, m := range w.machines[1:] {
		m.name += "2"
		w.replaceDisk(m)
		w.start(m)
	}
}

func TestWaitingReplacementKeepsTheRun(t *testing.T) {
	for name, end := range map[string]func(w *world, a, c *machine){
		"the last old machine loses power": func(w *world, a, c *machine) {
			w.says(a, "has fetched the backup")
			w.cut(c)
			w.kill(a, false)
			w.start(a)
		},
		"it gets SIGTERM during a slow fetch": func(w *world, a, c *machine) {
			a.slowness.Store(int64(300 * time.Millisecond))
			w.await("the record", func() bool { return w.hasMetRun(a) })
			if w.notice(time.Millisecond, c); c.hasSaid("keep the folder") {
				w.Error("c warns although its files were fetched")
			}
			a.slowness.Store(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRun(t, 3, true, func(w *world) {
				a, c := w.waitWithOne(func(_, _ *machine) {})
				end(w, a, c)
				w.fillUp()
				w.train(w.machines...)
				if w.folderOf(a).Met().Run != 0 {
					w.Error("the record of the waiting machine stays")
				}
			})
		})
	}
}

func TestStartingReplacementTakesTheCheckpoint(t *testing.T) {
	inRun(t, 3, true, func(w *world) {
		a, old := w.machines[0], w.machines[1:]
		w.notice(time.Millisecond, a)
		w.replaceDisk(a)
		w.start(a)
		a.lags.Store(true)
		w.says(a, "a is machine")
		w.floor.Store(w.reached.Load())
		time.AfterFunc(4*time.Second, catchUp(w.machines[:1]))
		if w.notice(time.Millisecond, old...); !a.hasSaid("this machine is ready") {
			w.Error("the replacement has not finished its start")
		}
		for _, m := range old {
			w.replaceDisk(m)
		}
		w.recoverUnderScheduler()
	})
}

// The request is made on the last old machine, after the replacement has fetched a backup of the later step.
func TestReplacementDoesNotUndoGoingBack(t *testing.T) {
	inRun(t, 3, true, func(w *world) {
		w.trainPast(w.reached.Load() + 4)
		a, c := w.waitWithOne(func(_, _ *machine) {})
		w.says(a, "has fetched the backup")
		run := &localrun.Run{Dir: c.dir}
		h, err := run.History(jobName)
		w.check(err)
		target := h.KeptSteps()[0]
		_, err = run.RequestResume(jobName, fmt.Sprint(target))
		w.check(err)
		w.notice(time.Millisecond, c)
		w.floor.Store(target)
		w.fillUp()
		w.says(a, fmt.Sprintf("has gone back to step %d, as requested", target))
	})
}

func TestRunThatStartsOverSaysWhatWasLost(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		w.settle()
		a, c := w.waitWithOne(func(a, _ *machine) { // No backup can be written.
			w.check(os.WriteFile(filepath.Join(a.dir, export.LocalBackupDir), nil, 0o600))
			w.flags.MinMachines = 0
		})
		w.says(a, "cannot fetch the checkpoint")
		step := w.folderOf(a).Met().Jobs[0].Step
		w.notice(time.Millisecond, c)
		w.says(c, "warning: keep the folder")
		w.notice(time.Millisecond, a)

		w.flags.MinMachines = 2
		w.startOnly(a, w.machines[1])
		w.says(a, "a2 has met a run of which no present machine has a checkpoint")
		w.notice(time.Millisecond, w.machines[1])
		w.floor.Store(0)
		w.flags.MinMachines = 0
		w.fillUp()
		w.says(w.machines[2], fmt.Sprintf("starts over, because its checkpoint at step %d was lost", step))
		w.train(w.machines...)
	})
}

func TestRefusedLauncherRecordsNothing(t *testing.T) {
	inRun(t, 3, true, func(w *world) {
		rival := machine{name: "x", processes: 1}
		w.replaceDisk(&rival)
		w.start(&rival, func(c *Cmd) { c.Machines = "a,b,x" })
		w.failWith("c has that entry", &rival)
		if rundir.Exists(filepath.Join(rival.dir, "machine-3")) {
			w.Error("the refused launcher has written to its folder")
		}
	})
}

func TestPrivateJobIsNotFetched(t *testing.T) {
	inRun(t, 3, true, func(w *world) {
		spec, err := jobfile.Parse([]byte(`{name: private, servers: 3, data: {name: local}, model: {kind: tensors, tensors: [{name: w, shape: [12]}]},
  chunk: 4, federated: {clients: 100, rounds: 10, fraction_train: 0.1}, privacy: {epsilon: 2, delta: 1e-4, clip: 1, noise: 5}}`))
		w.check(err)
		_, err = admin.SubmitFrom(w.Context(), w.operator(), job.NewRecord(spec, nil), nil)
		w.check(err)
		w.trainPast(w.reached.Load(), w.machines...)
		a, c := w.waitWithOne(func(_, _ *machine) {})
		w.says(a, "has fetched the backup")
		w.notice(time.Millisecond, c)
		if jobs := w.folderOf(a).Jobs(); !slices.Equal(jobs, []string{jobName}) {
			w.Errorf("the replacement has the jobs %v", jobs)
		}
		w.fillUp()
		const refusal = `job "private" is private and was lost`
		w.failWith(refusal, w.machines...)
		w.startWith(func(*Cmd) {}, w.machines...) // A scheduler repeats the command.
		w.failWith(refusal, w.machines...)
		w.floor.Store(0)
		w.startWith(func(c *Cmd) { c.Fresh, c.UntilFinished = true, false }, w.machines...)
		w.trainPast(0, w.machines...)
	})
}

func TestFreshForgetsTheRunThatWasMet(t *testing.T) {
	inList(t, 3, 2, func(w *world) {
		a := w.machines[0]
		earlier := machines.Folder{Dir: a.dir, Place: 2} // The machine had another entry.
		for _, f := range []machines.Folder{w.folderOf(a), earlier} {
			w.check(os.MkdirAll(f.Launcher(), 0o755))
			w.check(f.WriteMet(machines.Met{Run: 5, Jobs: []machines.SeenJob{{Name: jobName, Step: 8}}}))
		}
		w.flags.UntilFinished = false
		w.startWith(fresh, w.machines...)
		if w.train(w.machines...); a.hasSaid("was lost") || w.folderOf(a).Met().Run != 0 || earlier.Met().Run != 0 {
			w.Error("--fresh keeps the record of the run")
		}
	})
}

func TestFreshWithoutAListForgetsItToo(t *testing.T) {
	f := machines.Folder{Dir: t.TempDir()}
	if err := errors.Join(os.MkdirAll(f.Launcher(), 0o755), f.WriteMet(machines.Met{Run: 5})); err != nil {
		t.Fatal(err)
	}
	l := &launcher{cmd: &Cmd{}, out: &console{stdout: io.Discard, stderr: io.Discard}}
	l.cmd.Dir, l.cmd.Fresh = f.Dir, true
	release, err := l.takeFolder(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if release(); f.Met().Run != 0 {
		t.Error("--fresh keeps the record of the run")
	}
}

func TestCopyOfAWithdrawnRequestIsIgnored(t *testing.T) {
	inRun(t, 3, true, func(w *world) {
		w.trainPast(w.reached.Load() + 4)
		a, c := w.waitWithOne(func(_, _ *machine) {})
		w.says(a, "has fetched the backup")
		origin, copied := &localrun.Run{Dir: c.dir}, &localrun.Run{Dir: a.dir}
		h, err := origin.History(jobName)
		w.check(err)
		_, err = origin.RequestResume(jobName, fmt.Sprint(h.KeptSteps()[0]))
		w.check(err)
		w.await("the copy", func() bool { return copied.Requests() != nil })
		w.cut(a, c)
		w.check((&localrun.Run{Dir: c.dir}).Withdraw(jobName))
		w.startOnly(w.machines...)
		if w.train(w.machines...); a.hasSaid("gone back") {
			w.Error("the withdrawn request is applied")
		}
	})
}

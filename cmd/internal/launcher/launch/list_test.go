package launch

import (
	"cmp"
	"os"
	"testing"
	"time"

	"tributary/cmd/internal/local/export"
)

// inRun calls test with a run whose machines have trained past a checkpoint.
func inRun(t *testing.T, size int, untilFinished bool, test func(*world)) {
	inWorld(t, 0, func(w *world) {
		w.flags.UntilFinished = untilFinished
		for range size {
			w.addMachine(1)
		}
		w.settle()
		test(w)
	})
}

func (w *world) says(m *machine, text string) {
	w.Helper()
	w.await(m.name+" to say "+text, func() bool { return m.hasSaid(text) })
}

// failWith waits until launchers have failed with an error that contains the text.
func (w *world) failWith(text string, machines ...*machine) {
	w.Helper()
	w.have(failed, machines...)
	for _, m := range machines {
		w.says(m, text)
	}
}

// startWith starts machines with other flags.
func (w *world) startWith(change func(*Cmd), machines ...*machine) {
	for _, m := range machines {
		w.start(m, change)
	}
}

func fresh(c *Cmd) { c.Fresh = true }

func TestFreshNeedsEveryMachine(t *testing.T) {
	inRun(t, 3, false, func(w *world) {
		w.noticeAll()
		w.startWith(fresh, w.machines[:2]...)
		time.Sleep(20 * time.Second) // A majority would resume by now.
		w.start(w.machines[2])
		w.failWith("but not on c, so nothing is deleted", w.machines...)
		w.settle()

		before := w.history().Record.SubmissionID()
		w.noticeAll()
		w.floor.Store(0)
		w.startWith(fresh, w.machines...)
		if w.train(w.machines...); w.history().Record.SubmissionID() == before {
			w.Error("--fresh on all machines keeps the job")
		}
	})
}

func TestFolderOfAnotherRunIsRefused(t *testing.T) {
	inRun(t, 2, false, func(w *world) {
		w.noticeAll()
		ofFirstRun := w.machines[1].dir
		w.floor.Store(0)
		for _, m := range w.machines {
			w.replaceDisk(m)
		}
		w.settle()
		w.noticeAll()
		w.machines[1].dir = ofFirstRun
		w.startMissing()
		w.failWith("has another run", w.machines...)
	})
}

func TestMistakesInTheListWriteNothing(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		for range 3 {
			w.addMachine(1)
		}
		a, b := w.machines[0], w.machines[1]
		w.start(a)
		w.says(a, "waiting for")
		for cause, c := range map[string]struct {
			on   machine
			list string
		}{
			"the lists differ: entry 3 is missing here": {*b, "a,b"},
			"b, is not among": {*b, "a,c,d"},
			"started twice":   {*a, "a,b,c"},
		} {
			w.start(&c.on, func(flags *Cmd) { flags.Machines = c.list })
			w.failWith(cause, &c.on)
			if files, _ := os.ReadDir(c.on.dir); len(files) != 1 {
				w.Errorf("%s, and the folder has %v", cause, files)
			}
		}
		w.have(stillRuns, a)
		w.settle()
	})
}

func TestSharedFolderResumesWithOtherLists(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		var shared string
		for _, size := range []int{4, 1, 5, 2} {
			w.machines, w.flags.Machines = nil, ""
			for place := range size {
				w.addMachine(1)
				shared = cmp.Or(shared, w.machines[place].dir)
				w.machines[place].dir = shared
			}
			w.startMissing()
			w.await("further steps", func() bool { return w.reached.Load() > w.floor.Load()+2 })
			w.floor.Store(w.reached.Load())
			w.noticeAll()
		}
	})
}

func TestSignalWhileWaitingToResumeKeepsTheFolder(t *testing.T) {
	inRun(t, 4, true, func(w *world) {
		d := w.machines[3]
		w.notice(time.Millisecond, w.machines[1:3]...)
		w.says(d, "waiting for b and c: start")
		if w.notice(time.Millisecond, d); d.hasSaid("keep the folder") {
			w.Error("d warns, although a has the checkpoint too")
		}
		w.notice(time.Millisecond, w.machines[0])
		w.says(w.machines[0], "warning: keep the folder")
		w.settle()
	})
}

func TestFailedLocalBackupGetsAWarning(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.addMachine(1)
		w.addMachine(1)
		w.check(os.MkdirAll(export.LocalBackupPath(w.machines[0].dir, jobName), 0o755)) // No file can replace a folder.
		w.settle()
		w.finishAll()
		w.says(w.machines[0], "warning: this machine keeps no new local backup")
	})
}

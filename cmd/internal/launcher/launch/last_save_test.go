package launch

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os/exec"
	"testing"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/local/proc"
	"tributary/internal/test/bubble"
)

// inLastSave calls test when the leader of a finished job has begun to save. processes has the -n of each machine.
func inLastSave(t *testing.T, takes time.Duration, repeatable bool, processes []int, test func(w *world, leader *machine, others []*machine)) {
	inWorld(t, 0, func(w *world) {
		w.saves.takes = takes
		w.saves.repeatable = repeatable
		w.flags.UntilFinished = true
		for _, n := range processes {
			w.addMachine(n)
		}
		w.startMissing()
		w.train(w.machines...)
		w.finish()
		leader := w.saver(1)
		test(w, leader, without(w.machines, leader))
	})
}

// saver waits until so many saves have begun, and returns the machine of the last one.
func (w *world) saver(begun int32) *machine {
	w.await("a save", func() bool { return w.saves.begun.Load() == begun })
	time.Sleep(time.Second)
	return w.machines[w.saves.last.Load().host[0]-'a']
}

func (w *world) hasSaves(begun, done int32) {
	w.Helper()
	if b, d := w.saves.begun.Load(), w.saves.done.Load(); b != begun || d != done {
		w.Errorf("%d saves have begun and %d are done, want %d and %d", b, d, begun, done)
	}
}

const exportAdvice = "export the last weights with: tributary model "

func TestLostLastSave(t *testing.T) {
	for name, lose := range map[string]func(*world, *machine){
		"a kill":         func(w *world, m *machine) { w.inject(killedInSave, m) },
		"a power cut":    func(w *world, m *machine) { w.kill(m, true) },
		"a short notice": func(w *world, m *machine) { w.notice(time.Millisecond, m) },
	} {
		t.Run("a trainer repeats it after "+name, func(t *testing.T) {
			inLastSave(t, 30*time.Second, true, []int{1, 1, 1}, func(w *world, leader *machine, others []*machine) {
				lose(w, leader)
				if leader.runs() {
					others = w.machines
					w.says(leader, "runs once more")
				}
				w.have(succeeded, others...)
				w.hasSaves(2, 1)
			})
		})
		t.Run("an own loop fails after "+name, func(t *testing.T) {
			inLastSave(t, 30*time.Second, false, []int{1, 1, 0}, func(w *world, leader *machine, others []*machine) {
				lose(w, leader)
				w.failWith(exportAdvice, others...)
				w.hasSaves(1, 0)
			})
		})
	}
}

func TestLastSaveIsRepeatedOnce(t *testing.T) {
	inLastSave(t, 5*time.Second, true, []int{2, 2}, func(w *world, leader *machine, _ []*machine) {
		w.inject(killedInSave, leader)
		w.inject(killedInSave, w.saver(2))
		w.failWith(exportAdvice, w.machines...)
		w.hasSaves(2, 0)
	})
}

func TestErrorInTheLastSaveIsNotRepeated(t *testing.T) {
	inLastSave(t, 5*time.Second, true, []int{1, 1}, func(w *world, leader *machine, others []*machine) {
		w.inject(failsToSave, leader)
		w.failWith("OSError", leader)
		w.have(succeeded, others...)
		w.hasSaves(1, 0)
	})
}

func TestLossOfTheOnlyTrainerInTheLastSave(t *testing.T) {
	inLastSave(t, time.Minute, true, []int{1, 0, 0}, func(w *world, leader *machine, others []*machine) {
		w.kill(leader, true)
		w.failWith(exportAdvice, others...)
	})
}

func TestLastSaveGetsTheTimeOfANotice(t *testing.T) {
	for _, processes := range [][]int{{1, 1, 1}, {1, 1}, {1}} { // The machine hands over, or stops the run.
		inLastSave(t, 20*time.Second, false, processes, func(w *world, leader *machine, others []*machine) {
			w.notice(time.Millisecond, leader)
			w.have(succeeded, others...)
			w.hasSaves(1, 1)
		})
	}
}

func TestNoticeThatStopsTheRunAndCutsTheLastSave(t *testing.T) {
	inLastSave(t, time.Minute, true, []int{1, 1}, func(w *world, leader *machine, others []*machine) {
		w.notice(time.Millisecond, leader)
		w.says(leader, exportAdvice)
		w.failWith(exportAdvice, others...)
	})
}

func TestNoticesToOthersLeaveTheLastSaveItsTime(t *testing.T) {
	inLastSave(t, time.Minute, false, []int{1, 1, 1}, func(w *world, leader *machine, others []*machine) {
		w.notice(time.Millisecond, others...)
		w.have(succeeded, leader)
		w.hasSaves(1, 1)
	})
}

// unlistedLauncher returns a launcher that only exchanges reports on last saves, until ctx ends.
func unlistedLauncher(ctx context.Context, brokers *memoryCluster, c *Cmd) *launcher {
	l := &launcher{cmd: c, out: &console{stdout: io.Discard, stderr: io.Discard},
		cluster: &runCluster{servers: memoryLink{brokers, ctx}}, parts: proc.NewSupervisor(ctx, slog.New(slog.DiscardHandler), 1)}
	l.exchangeSaves()
	l.saves.noteStart()
	return l
}

func TestSignalBeforeTheLeadersJournalIsRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := unlistedLauncher(t.Context(), &memoryCluster{}, &Cmd{})
		script := &process{folder: t.TempDir(), onEntry: l.saves.noteEntry}
		l.saves.noteStart(script)
		script.begin()
		script.journal.Add(attach.Entry{Event: attach.Led, Job: jobName})
		end := time.AfterFunc(10*time.Second, func() { l.saves.noteExit(script, true) })
		if l.awaitOwnSaves(t.Context()); end.Stop() {
			t.Error("the launcher has not waited for the last save")
		}
	})
}

// A launcher without a list listens only once its script serves the job, so it misses the leader's first reports.
func TestLastSaveAfterAShortJob(t *testing.T) {
	host, guest := &Cmd{Host: "a"}, &Cmd{}
	guest.NATS = "nats://a"
	for name, c := range map[string]struct {
		waiting, leading *Cmd
		saves            bool
	}{
		"a host waits for a guest":      {host, guest, true},
		"a guest waits for a host":      {guest, host, true},
		"a host fails if a guest fails": {host, guest, false},
	} {
		bubble.Test(t, func(t *testing.T) {
			brokers, script := &memoryCluster{}, &process{}
			brokers.up.Store(1)
			waiting, leading := unlistedLauncher(t.Context(), brokers, c.waiting), unlistedLauncher(t.Context(), brokers, c.leading)
			leading.saves.noteEntry(script, attach.Entry{Event: attach.Led, Job: jobName})
			waiting.saves.noteEntry(&process{}, attach.Entry{Event: attach.Serves, Job: jobName})
			end := time.AfterFunc(time.Minute, func() {
				leading.saves.noteExit(script, c.saves)
				leading.saves.noteEnd(false)
			})
			err := waiting.awaitSaves(t.Context(), nil)
			if early := end.Stop(); early || (err == nil) != c.saves {
				t.Errorf("%s: got the error %v; before the save's end: %v", name, err, early)
			}
		})
	}
}

// The leader may belong to no launcher, as under torchrun.
func TestHostGivesUpOnALeaderThatNeverReports(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), reportSilence)
		defer cancel()
		host := unlistedLauncher(ctx, &memoryCluster{}, &Cmd{Host: "a"})
		host.saves.noteEntry(&process{}, attach.Entry{Event: attach.Serves, Job: jobName})
		if err := cmp.Or(host.awaitSaves(ctx, nil), ctx.Err()); err != nil {
			t.Error(err)
		}
	})
}

// unheard implements the part of [servers] that a launcher without others needs for its reports.
type unheard struct{ servers }

func (unheard) announce(string, []byte)             {}
func (unheard) listen(string, func(string, []byte)) {}

func lonelyExchange() *saveExchange {
	return &saveExchange{servers: unheard{}, id: "own", own: map[string]*ownSave{}, heard: map[reportKey]saveReport{}}
}

func TestWhichEndsLoseTheLastSave(t *testing.T) {
	leads, led := attach.Entry{Event: attach.Leads, Job: "j", Leader: "w"}, attach.Entry{Event: attach.Led, Job: "j"}
	for name, c := range map[string]struct {
		journal    []attach.Entry
		byItself   bool
		lastWorker string
		want       saveState
	}{
		"a kill after the last push":   {[]attach.Entry{leads}, false, "w", saveLost},
		"a kill before the lead moved": {[]attach.Entry{leads}, false, "other", saveSettled},
		"an exit after the last push":  {[]attach.Entry{leads}, true, "w", saveSettled},
		"a kill in the save":           {[]attach.Entry{leads, led}, false, "", saveLost},
		"a kill in the next job":       {[]attach.Entry{leads, led, {Event: attach.Joined, Job: "k"}}, false, "w", saveSettled},
		"a kill after further steps":   {[]attach.Entry{leads, led, {Event: attach.Joined, Job: "j"}, leads, led}, false, "", saveLost},
	} {
		x, p := lonelyExchange(), &process{}
		for _, e := range c.journal {
			x.noteEntry(p, e)
		}
		x.noteExit(p, c.byItself)
		if got, _ := judgeSave(x.reports("j"), c.lastWorker); got != c.want {
			t.Errorf("%s: got the state %d, want %d", name, got, c.want)
		}
	}
}

func FuzzSaveReport(f *testing.F) {
	f.Add(`{"launcher":"own","led":true,"offers":true}`)
	f.Add(`{"launcher":"other","worker":"w","offers":true}`)
	f.Fuzz(func(t *testing.T, data string) {
		x := lonelyExchange()
		x.receive("tb.j.board.last.launchers.other", []byte(data))
		if _, repeater := judgeSave(x.reports("j"), "w"); repeater.Launcher == x.id {
			t.Error("a launcher has to repeat a save without its offer")
		}
	})
}

func TestWasKilled(t *testing.T) {
	for command, want := range map[string]bool{"kill -9 $$": true, "exit 137": true, "exit 1": false} {
		err := exec.Command("sh", "-c", command).Run()
		if wasKilled(err) != want || wasKilled(&scriptError{err, "KeyError"}) != want {
			t.Errorf("%s: want %v", command, want)
		}
	}
}

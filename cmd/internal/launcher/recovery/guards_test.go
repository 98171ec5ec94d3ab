package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
	"tributary/internal/server/restore"
	"tributary/job"
)

// restorerWith returns the Restorer of the first machine, which announces a local backup whose file cannot be read.
func (r *run) restorerWith(b machines.LocalBackup) *Restorer {
	m := r.machines[0]
	m.Update(func(s *machines.State) { s.Backups = []machines.LocalBackup{b} })
	return NewRestorer(m.Machine, r.cluster(), nil)
}

var backupAt10 = machines.LocalBackup{Job: "fit", Host: "a", Submission: 7, Checkpoint: ledger.CheckpointID{Timeline: 1, Step: 10}, Step: 10}

// restorationAtStart is the plan for a job of which the servers have only the initial parameters.
func restorationAtStart() *admin.Restoration {
	return &admin.Restoration{Job: &job.Record{Name: "fit"}, Decided: &ledger.Record{}}
}

func surveyOf(s surveyed) *survey {
	folders := newSurvey(nil)
	folders.latest["fit"] = s
	return folders
}

func TestUnreadableLocalBackupDoesNotRestartTheJob(t *testing.T) {
	inRun(t, 1, func(r *run) {
		planned := restorationAtStart()
		unpacked, err := r.restorerWith(backupAt10).unpackLaterBackup(r.Context(), surveyOf(surveyed{submission: 7}), planned)
		if unpacked || err != nil || !errors.Is(planned.Err, restore.ErrIncomplete) {
			r.Errorf("got %v and %v, and the restore from step 0 has the error %v", unpacked, err, planned.Err)
		}
	})
}

func TestLocalBackupOfAnotherHistoryIsNotUsed(t *testing.T) {
	inRun(t, 1, func(r *run) {
		backup := backupAt10
		backup.Unpacked = true
		for name, c := range map[string]struct {
			job  surveyed
			used bool
		}{
			"the job's own":         {surveyed{submission: 7}, true},
			"another submission":    {surveyed{submission: 8}, false},
			"an abandoned timeline": {surveyed{7, ledger.State{Timeline: 2, Forks: []ledger.Fork{{Timeline: 2}}}}, false},
		} {
			if used, err := r.restorerWith(backup).unpackLaterBackup(r.Context(), surveyOf(c.job), restorationAtStart()); used != c.used || err != nil {
				r.Errorf("a backup of %s is used: %v, %v", name, used, err)
			}
		}
	})
}

func TestLocalBackupDoesNotOverrideOtherRefusals(t *testing.T) {
	inRun(t, 1, func(r *run) {
		backup, planned := backupAt10, restorationAtStart()
		backup.Unpacked, planned.Err = true, errors.New("the folders disagree")
		if used, err := r.restorerWith(backup).unpackLaterBackup(r.Context(), surveyOf(surveyed{submission: 7}), planned); used || err != nil {
			r.Errorf("the backup is used: %v, %v", used, err)
		}
	})
}

// backupFile returns the file of --from for the first machine.
func (r *run) backupFile(path string) *BackupFile {
	m := r.machines[0]
	return &BackupFile{Path: path, Dir: m.Folder.Dir, Say: m.Say}
}

func TestRunWithoutAListKeepsItsLaterSteps(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.submit()
		r.trains(0, 13)
		older, empty := r.backUp(), filepath.Join(t.TempDir(), "empty.tar")
		r.check(os.WriteFile(empty, nil, 0o644))
		r.trains(13, 23)
		r.stop()
		r.killAll()
		for _, path := range []string{older, empty, ""} {
			file, dir := r.backupFile(path), r.machines[0].Folder.Server()
			r.check(file.UnpackIfNewer(r.Context(), dir))
			r.check(file.Install(r.Context(), r.store, dir))
		}
		r.restartAll()
		r.trains(23, 24)
	})
}

func TestBackupOfAnotherJobWithTheSameNameIsNotUsed(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.submit()
		r.trains(0, 23)
		other, m := r.backUp(), r.machines[0]
		m.loseDisk()
		r.newStore()
		r.startAll()
		r.submit()
		r.trains(0, 13)
		r.fails(r.backupFile(other).UnpackIfNewer(r.Context(), m.Folder.Server()), `another job named "fit"`)

		r.check(os.MkdirAll(filepath.Dir(m.backupPath()), 0o755))
		r.check(os.Rename(other, m.backupPath()))
		if b := m.describeLocalBackup("fit"); b.Job != "" {
			r.Errorf("the machine announces %+v", b)
		}
	})
}

func TestUnpackedBackupIsAddedToTheServersFiles(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.submit()
		r.trains(0, 13)
		file := r.backupFile(r.backUp())
		r.trains(13, 23)
		r.check(file.UnpackIfNewer(r.Context(), t.TempDir()))
		r.check(NewRestorer(r.machines[0].Machine, r.cluster(), file).addUnpacked(r.Context(), r.rec))
		if r.files("gen-*-20.shard-0.db") == nil {
			r.Error("the later checkpoint is gone")
		}
	})
}

func TestJobWithoutACheckpointIsLeftAlone(t *testing.T) {
	inRun(t, 1, func(r *run) {
		m := r.machines[0]
		restorer := NewRestorer(m.Machine, r.cluster(), nil)
		for _, prepare := range []func(){func() {}, func() { r.submit() }} {
			prepare()
			r.check(restorer.withdrawIfUnreadable(r.Context(), "fit"))
			r.check(m.backups.write(r.Context(), r.cluster(), "fit", func(string) {}))
		}
		r.trains(0, 1)
	})
}

// Another launcher opens the jobs in its place, and two must not change them at once.
func TestClosingLauncherGivesUpNoCheckpoint(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.endAt23()
		r.request(0, "10")
		r.unmount("gen-*-10.shard-0.db")
		r.unmount("gen-*-23.shard-0.db")
		r.restartAll()
		m, restorer := r.machines[0], r.restorerWith(backupAt10)
		m.Update(func(s *machines.State) { s.Phase = machines.Closing })
		_, unpacking := restorer.awaitUnpacked(r.Context(), backupAt10)
		for i, err := range []error{unpacking, m.requests().ApplyAll(r.Context(), m.Machine), restorer.withdrawIfUnreadable(r.Context(), "fit")} {
			if !errors.Is(err, ErrOtherDuty) {
				r.Errorf("call %d: got %v", i, err)
			}
		}
	})
}

func TestDepartureGivesUpOnCopiesWithoutProgress(t *testing.T) {
	inRun(t, 2, func(r *run) {
		m, giveUpBy := r.machines[0], time.Now().Add(2*follow.Silence)
		m.departure = NewDeparture(m.Machine, func(bool) (uncopied int, trouble string) {
			if time.Now().After(giveUpBy) {
				return 0, ""
			}
			return 1, ""
		})
		m.depart()
		m.says("keep the folder .* no file was copied")
	})
}

func TestLocalBackupDoesNotFillTheDisk(t *testing.T) {
	dir := t.TempDir()
	if _, known := freeBytes(dir); !known {
		t.Skip("the system does not report free space")
	}
	if err := makeRoom(dir, 1<<60); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}

func TestPartsThatServersDoNotListAreNotLost(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.endAt23()
		r.unmount("gen-*")
		r.restartAll()
		j := r.history()
		j.Record.Initial = ""
		if lost, err := r.cluster().isLost(r.Context(), j, ledger.CheckpointID{}); lost || err != nil {
			r.Errorf("a start that needs no files is lost: %v, %v", lost, err)
		}
		j.Record.Submission = j.Record.DerivedID()
		if lost, err := r.cluster().isLost(r.Context(), j, j.State.Newest()); lost || err != nil {
			r.Errorf("a checkpoint of the first releases is lost: %v, %v", lost, err)
		}
	})
}

func TestExclusionKeepsTheOutcomeOfOtherScripts(t *testing.T) {
	inRun(t, 2, func(r *run) {
		m := r.machines[0]
		m.Update(func(s *machines.State) { s.Failed = true })
		NewQuarantine(m.Machine).adopt(machines.Exclusion{Halt: machines.Halt{Job: "fit"}, Host: "b"}, m.view())
		if !m.state().Failed {
			r.Error("a failure that the halt has not caused is forgotten")
		}
	})
}

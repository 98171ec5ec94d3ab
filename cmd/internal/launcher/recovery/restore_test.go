package recovery

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/watch"
)

// loseParts trains past the local backups, and takes away the disks that alone have a part of the later checkpoint. It
// returns the machines that are left with a local backup.
func (r *run) loseParts() (keepers []*machine) {
	r.keepFirstBackups("checkpoint.keep=1")
	r.trains(13, 23)
	for _, m := range r.soleHolders(20) {
		m.loseDisk()
	}
	r.killAll()
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return m.backupStep() == 0 })
}

func TestLocalBackupReplacesLostParts(t *testing.T) {
	for name, losesStore := range map[string]bool{"with the store": false, "without the store": true} {
		t.Run(name, func(t *testing.T) {
			inRun(t, 4, func(r *run) {
				if r.loseParts(); losesStore {
					r.newStore()
				}
				r.restartAll()
				opener := r.machines[3]
				r.check(opener.open(""))
				opener.says(`restored at step 10, .* about 1\d steps are repeated`)
				if told := opener.state().Told; len(told) != 1 {
					r.Errorf("the other consoles get %q", told)
				}
				r.trains(10, 12)
				r.await("the remaining parts", func() bool { return r.files("left-behind/gen-*-20.shard-*.db") != nil })
			})
		})
	}
}

func TestCheckpointIsKeptForMachinesThatReturnSoon(t *testing.T) {
	inRun(t, 4, func(r *run) {
		r.keepFirstBackups()
		r.trains(13, 23)
		away := r.soleHolders(20)
		r.restartAll(away[0].Place, away[1].Place)
		opener := r.machines[slices.IndexFunc(r.machines, func(m *machine) bool { return m.server() != nil })]
		opened := meanwhile(func() error { return opener.open("") })
		opener.says("waiting for .*, which may have parts of the checkpoint at step 20")
		r.startAll()
		r.check(opened())
		r.trains(20, 22)
	})
}

// damageBackups takes a part of the later checkpoint away, and damages the local backups of the first machines.
func (r *run) damageBackups(count int) {
	r.keepFirstBackups("checkpoint.keep=1")
	r.trains(13, 23)
	r.await("the removal of the older parts", func() bool { return r.files("gen-*-10.shard-0.db") == nil })
	r.killAll()
	r.unmount("gen-*-20.shard-0.db")
	for _, m := range r.machines[:count] {
		r.truncate(m.backupPath())
	}
	r.restartAll()
}

func TestDamagedLocalBackupIsSkipped(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.damageBackups(2)
		r.check(r.machines[0].open(""))
		r.machines[0].says("warning: the local backup .* on b cannot be read")
		r.trains(10, 12)
	})
}

func TestDamagedLocalBackupsEndTheRun(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.damageBackups(3)
		r.fails(r.machines[0].open(""), "no checkpoint is complete")
	})
}

// A restore cannot help, since it would choose the same files.
func TestDamagedPartsHaltTheJobWithoutARestore(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.submit()
		r.trains(0, 13)
		r.killAll()
		for _, path := range r.files("gen-*-10.shard-0.db") {
			r.truncate(path)
		}
		r.restartAll()
		opener := r.machines[0]
		r.check(opener.open(""))
		opener.monitorJobs()
		r.awaitState(watch.Halted)
		if time.Sleep(3 * time.Second); opener.state().LacksParts || r.history().State.RestoredAt != 0 {
			r.Errorf("the launchers restore the job: %s", opener.output())
		}
	})
}

func TestBackupFileKeepsLaterParts(t *testing.T) {
	for name, emptyDisk := range map[string]bool{"beside the job": false, "on an empty disk": true} {
		t.Run(name, func(t *testing.T) {
			inRun(t, 3, func(r *run) {
				r.keepFirstBackups()
				r.trains(13, 23)
				file, opener := r.backUp(), r.machines[2]
				r.trains(23, 33)
				r.stop()
				r.await("the removal of the older parts", func() bool { return r.files("gen-*-20.shard-0.db") == nil })
				r.killAll()
				if emptyDisk {
					opener.loseDisk()
					r.check(os.Remove(r.machines[0].backupPath()))
					r.check(os.Remove(r.machines[1].backupPath()))
				}
				mount := r.unmount("gen-*-3?.shard-0.db")
				r.restartAll()
				r.check(opener.open(file))
				r.trains(20, 22)
				r.await("the later parts", func() bool { return r.files("left-behind/gen-*-33.shard-1.db") != nil })
				r.killAll()
				mount()
				r.request(0, "33")
				r.restartAll()
				r.check(opener.open(""))
				r.trains(33, 34)
			})
		})
	}
}

func TestOlderBackupFileIsNotUsed(t *testing.T) {
	inRun(t, 2, func(r *run) {
		r.submit()
		r.trains(0, 13)
		file := r.backUp()
		r.trains(13, 23)
		r.restartAll()
		r.check(r.machines[0].open(file))
		r.machines[0].says("at step 10 is not needed: the folder has step 20")
		r.trains(20, 22)
	})
}

func TestErrorOfBackupFileSaysWhatHasChanged(t *testing.T) {
	inRun(t, 2, func(r *run) {
		r.submit()
		r.trains(0, 13)
		early := r.backUp()
		r.trains(13, 23)
		file, opener := r.backUp(), r.machines[0]
		r.check(r.Resume(r.Context(), r.rec, "10"))
		r.killAll()
		r.unmount("gen-*-[12]0.shard-0.db")
		r.restartAll()

		r.truncate(early)
		alone := &BackupFile{Path: early, Dir: t.TempDir(), Say: opener.Say}
		r.fails(alone.UnpackIfNewer(r.Context(), alone.Dir+"/cluster/ps-1"), "truncated.* is unchanged$")
		opener.Update(func(s *machines.State) { s.HasBackup = true })
		fresh := &BackupFile{Path: early, Dir: opener.Folder.Dir, Fresh: true, Say: opener.Say}
		r.fails(NewRestorer(opener.Machine, r.cluster(), fresh).Restore(r.Context()), "truncated.* --fresh has already deleted")

		// The job's folder outlasts the deletion of the job, so the backup cannot take its place.
		r.check(os.WriteFile(opener.Folder.Job("fit")+"/notes.txt", nil, 0o644))
		err := opener.open(file)
		if r.fails(err, "may have lost its earlier checkpoints"); strings.Contains(err.Error(), "unchanged") || r.files("gen-*") != nil {
			r.Errorf("got %v, with the files %v", err, r.files("gen-*"))
		}
	})
}

// The brokers of a new run may not yet know the subscriptions of a server that is ready.
func TestRestoreAsksASlowServerAgain(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.unlistedUntil = time.Now().Add(machines.Silence)
		r.check(r.machines[0].open(""))
		r.unlistedUntil = time.Now().Add(time.Hour)
		r.fails(r.machines[0].open(""), "no subscription yet")
	})
}

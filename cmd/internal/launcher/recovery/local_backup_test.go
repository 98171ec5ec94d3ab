package recovery

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/layout"
)

// storeWith returns a store with one job, which has a checkpoint at step 5. No server runs.
func storeWith(t *testing.T, file string, finished bool) authority.Authority {
	spec, err := jobfile.Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	record, err := job.NewRecord(spec, []layout.Tensor{{Name: "w", Shape: []int{8}}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	decided := ledger.Record{State: ledger.State{N: 1, Timeline: 1, Cuts: []ledger.CheckpointID{{Timeline: 1, Step: 5}}, Finished: finished}}
	store := authority.NewMemory(time.Now)
	for key, value := range map[string][]byte{admin.JobKey(spec.Name): record, admin.RecordKey(spec.Name): decided.Encode()} {
		if _, err := store.CAS(t.Context(), authority.Op{Key: key, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	return store
}

// A run that went back to a local backup of a private job would forget the budget that it has spent since.
func TestUnfinishedPrivateJobGetsNoLocalBackup(t *testing.T) {
	const public = "name: fit\nfederated: {clients: 100, rounds: 10, fraction_train: 0.1}\n"
	const private = public + "privacy: {epsilon: 2, delta: 1e-4, clip: 1, noise: 5}\n"
	for name, c := range map[string]struct {
		file            string
		finished, wants bool
	}{
		"unfinished and public":  {public, false, true},
		"unfinished and private": {private, false, false},
		"finished and private":   {private, true, true},
	} {
		cluster := Cluster{Store: storeWith(t, c.file, c.finished), Servers: linkedServers{}}
		k := NewLocalBackups(Machine{Folder: machines.Folder{Dir: t.TempDir()}})
		ctx, cancel := context.WithCancel(t.Context())
		asks := false
		err := k.write(ctx, cluster, "fit", func(string) {
			asks = true
			cancel()
		})
		cancel()
		if asks != c.wants || !c.wants && err != nil {
			t.Errorf("%s: the keeper asks for the checkpoint's parts: %v, want %v; error: %v", name, asks, c.wants, err)
		}
	}
}

func TestLocalBackupsAreHourlyAndFollowTheHistory(t *testing.T) {
	inRun(t, 4, func(r *run) {
		r.keepFirstBackups("checkpoint.keep=3")
		a, b, c, d := r.machines[0], r.machines[1], r.machines[2], r.machines[3]
		r.trains(13, 33)
		for _, m := range []*machine{a, c} {
			r.check(os.Chtimes(m.backupPath(), time.Time{}, time.Now().Add(-backupEvery)))
		}
		r.await("the hourly backups", func() bool { return a.backupStep() == 30 && c.backupStep() == 30 })

		c.kill() // It is absent while the job goes back, and while a later timeline passes its backup.
		r.trains(30, 31)
		r.check(r.Resume(r.Context(), r.rec, "20"))
		r.await("the replacement of the abandoned file", func() bool { return a.backupStep() == 20 })
		r.trains(20, 43)
		c.start()
		c.keepBackups()
		r.await("that on the machine that was absent", func() bool { return c.backupStep() == 40 })
		if b.backupStep() != 10 || d.backupStep() != 10 {
			r.Errorf("b has step %d, and d has step %d", b.backupStep(), d.backupStep())
		}

		r.stop()
		b.Update(func(s *machines.State) { s.Phase = machines.Closing })
		if b.backups.KeepLast(r.Context(), r.cluster()); b.backupStep() != 43 {
			r.Errorf("after the stop, b has step %d", b.backupStep())
		}
	})
}

// countedReads counts the pieces of checkpoint files that are requested from the servers.
type countedReads struct {
	*run
	pieces atomic.Int64
}

func (c *countedReads) Ask(ctx context.Context, server, what string, req []byte, out any) error {
	if what == "file-read" && req != nil {
		c.pieces.Add(1)
	}
	return c.run.Ask(ctx, server, what, req, out)
}

func TestLocalBackupFetchesOnlyTheMissingParts(t *testing.T) {
	inRun(t, 4, func(r *run) {
		r.submit()
		r.trains(0, 13)
		for place, m := range r.machines {
			intact := r.files("gen-*-10.shard-*.db", place)
			if place == 3 {
				content, err := os.ReadFile(intact[0])
				r.check(err)
				content[len(content)/2]++
				r.check(os.WriteFile(intact[0], content, 0o644))
				intact = intact[1:]
			}
			servers := &countedReads{run: r}
			r.check(m.backups.write(r.Context(), Cluster{Store: r.store, Servers: servers}, "fit", func(string) {}))
			if fetched := int(servers.pieces.Load()); len(intact) == 0 || fetched != 4-len(intact) {
				r.Errorf("%s has %d of the 4 parts, and has fetched %d", m.Name(), len(intact), fetched)
			}
			r.check(m.backups.unpackFile(r.Context(), "fit"))
		}
	})
}

func TestEightMachinesKeepBackupsInTurn(t *testing.T) {
	inRun(t, 9, func(r *run) {
		first, last := r.machines[0], r.machines[8]
		r.submit("servers=2")
		r.trains(0, 13)
		first.Update(func(s *machines.State) { s.BacksUp = true })
		r.machines[7].keepBackups()
		last.keepBackups()
		if time.Sleep(3 * time.Second); r.machines[7].backupStep() != 0 {
			r.Error("two machines write at once")
		}
		first.Update(func(s *machines.State) { s.BacksUp = false })
		if time.Sleep(time.Second); r.machines[7].backupStep() != 10 || last.backupStep() != 0 {
			r.Errorf("the eighth machine has step %d, and the ninth has step %d", r.machines[7].backupStep(), last.backupStep())
		}
		first.Update(func(s *machines.State) { s.Notice = true })
		r.await("the ninth machine to take its place", func() bool { return last.backupStep() == 10 })
	})
}

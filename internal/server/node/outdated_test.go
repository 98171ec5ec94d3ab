package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/server/store"
)

// oldCopy is a store that was put back from a backup: its first revision precedes all that servers have seen.
type oldCopy struct{ *authority.Memory }

func (oldCopy) FirstRevision() uint64 { return 1 }

func newHall(t *testing.T) *hall {
	return &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
}

// backup copies the store without its leases. The copy gives the same revisions again.
func (h *hall) backup() authority.Authority {
	h.t.Helper()
	entries, err := h.auth.List(h.t.Context(), "")
	noError(h.t, err)
	backup := oldCopy{authority.NewMemory(nil)}
	for _, e := range entries {
		if !strings.HasPrefix(e.Key, admin.NodePrefix) {
			_, err := backup.CAS(h.t.Context(), authority.Op{Key: e.Key, Value: e.Value})
			noError(h.t, err)
		}
	}
	return backup
}

// contents returns all files below a job's folder on node a.
func (h *hall) contents(name string) map[string]string {
	h.t.Helper()
	all, dir := map[string]string{}, os.DirFS(filepath.Join(h.dir, "a", name))
	noError(h.t, fs.WalkDir(dir, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := fs.ReadFile(dir, path)
		all[path] = string(b)
		return err
	}))
	return all
}

// startAlive starts node a and waits until it has its lease.
func (h *hall) startAlive() (*Node, func()) {
	h.t.Helper()
	n, stop := h.start("a")
	h.await("the node is alive", func() bool { return n.Ready() == nil })
	return n, stop
}

func (h *hall) delete(n *Node, name string) {
	h.t.Helper()
	h.await("the job is deleted", func() bool { // its worker's leaving may be decided meanwhile
		d, err := admin.PlanDeletion(h.t.Context(), h.auth, name, true)
		return err == nil && nil == d.Do(h.t.Context(), h.auth, func() {
			h.await("the job ends on the node", func() bool { ended, err := n.removeDeleted(h.t.Context(), name); return ended && err == nil })
		})
	})
	if _, err := os.Stat(filepath.Join(h.dir, "a", name, labelFile)); err == nil {
		h.t.Fatal("the deleted job's folder is left")
	}
}

func (h *hall) planRestore(n *Node, jobs ...string) (all []admin.Restoration, pages int) {
	h.t.Helper()
	ask := func(_ context.Context, _, what string, req []byte, out any) error {
		pages++
		return n.Answer(what, req, out)
	}
	all, err := admin.PlanRestore(h.t.Context(), ask, h.auth, []string{"a"}, jobs...)
	noError(h.t, err)
	return all, pages
}

func (h *hall) putRecord(a authority.Authority, rec *ledger.Record) {
	h.t.Helper()
	_, err := bump(h.t.Context(), a, admin.RecordKey("j"), rec.Encode())
	noError(h.t, err)
}

// TestOldStore: whatever has happened since the backup, a server leaves the job's folder as it is, also after a
// restart. The job halts with both numbers, and is restored with its model.
func TestOldStore(t *testing.T) {
	for since, c := range map[string]struct {
		backup func(h *hall, n *Node) authority.Authority // and submits the job
		says   string
	}{
		"finished": {func(h *hall, n *Node) authority.Authority { h.submit("j", 3); return h.backup() }, "the store has decision 0,"},
		"submitted": {func(h *hall, n *Node) authority.Authority {
			defer h.submit("j", 3)
			return h.backup()
		}, "the store has no decision of the job"},
		"deleted and submitted again": {func(h *hall, n *Node) authority.Authority {
			h.submit("j", 3)
			h.train("w")
			backup := h.backup()
			h.delete(n, "j")
			h.submit("j", 3)
			return backup
		}, "an earlier submission"},
		"continued by other servers, with higher numbers": {func(h *hall, n *Node) authority.Authority {
			h.submit("j", 3)
			backup := h.backup()
			h.putRecord(backup, &ledger.Record{State: ledger.State{N: 500, Timeline: 9, Cuts: []ledger.CheckpointID{{Timeline: 9, Step: 1}}}})
			return backup
		}, "decision 500 and the checkpoint at step 1,"},
	} {
		t.Run(since, func(t *testing.T) {
			t.Parallel()
			h, ctx := newHall(t), t.Context()
			n, stop := h.start("a")
			defer func() { stop() }()
			backup := c.backup(h, n)
			h.train("w")
			want, process := h.model(), n.nextRun().Process
			stop()
			before := h.contents("j")
			h.auth = backup
			for range 2 {
				n, stop = h.startAlive()
				_, err := admin.Submit(ctx, h.auth, h.rec)
				for _, text := range []string{"is halted", c.says, "the checkpoint at step 3)", "tributary restore j"} {
					if !strings.Contains(fmt.Sprint(err), text) {
						t.Errorf("submitting the job again: %v; want %q", err, text)
					}
				}
				if h.await("the lease is a token", func() bool { return n.lease.Load() > 0 }); n.lease.Load() <= process {
					t.Errorf("process %d follows process %d", n.lease.Load(), process)
				}
				if stop(); !maps.Equal(h.contents("j"), before) {
					t.Errorf("the folder has changed: %v", slices.Sorted(maps.Keys(h.contents("j"))))
				}
			}
			n, stop = h.startAlive()
			all, _ := h.planRestore(n)
			if len(all) != 1 || all[0].Err != nil || all[0].Step != 3 || all[0].Job.SubmissionID() != h.rec.SubmissionID() {
				t.Fatalf("the plan: %+v", all)
			}
			noError(t, all[0].Do(ctx, h.auth))
			stop()
			_, stop = h.start("a")
			if got := h.model(); !slices.Equal(got.Params, want.Params) {
				t.Error("the restored job has another model")
			}
		})
	}
}

// TestOldStoreUnderRunningJob: a server that reads an old record while the job runs halts the job, too.
func TestOldStoreUnderRunningJob(t *testing.T) {
	h := newHall(t)
	n, stop := h.start("a")
	defer stop()
	h.submit("j", 3)
	h.train("w")
	r := n.run([]byte("j"))
	h.await("the journal has the checkpoint", func() bool { return r.journal.Last() >= 3 })
	h.putRecord(h.auth, &ledger.Record{State: ledger.State{N: 1}})
	_, _ = r.readDecided(t.Context()) // the coordinator may be first
	if err := admin.CheckLost(t.Context(), h.auth, "j"); !strings.Contains(fmt.Sprint(err), "the store has decision 1,") {
		t.Errorf("the job is not halted: %v", err)
	}
	h.await("the job ends here", func() bool { return n.run([]byte("j")) == nil })
	if _, err := r.readDecided(t.Context()); err == nil {
		t.Error("a server that has missed the halt takes the job for a new one")
	}
	h.putRecord(h.auth, &ledger.Record{State: ledger.State{N: 1}}) // Such a server of an earlier release writes this.
	all, _ := h.planRestore(n)
	if len(all) != 1 || all[0].Err != nil {
		t.Fatalf("the plan: %+v", all)
	}
	noError(t, all[0].Do(t.Context(), h.auth))
	if all[0].Do(t.Context(), h.auth) == nil {
		t.Error("the job is restored twice")
	}
}

// TestGiveUpAfterOldStore: `tributary delete --force` removes a folder whose label has a higher revision than the tombstone.
func TestGiveUpAfterOldStore(t *testing.T) {
	h := newHall(t)
	backup := h.backup()
	for range 100 {
		_, err := bump(t.Context(), h.auth, "other", nil)
		noError(t, err)
	}
	_, stop := h.start("a")
	h.submit("j", 3)
	h.train("w")
	stop()
	h.auth = backup
	n, stop := h.startAlive()
	defer stop()
	h.delete(n, "j")
	h.submit("j", 3)
}

// TestStaleReadHaltsNothing: a halt that rests on a record which no longer stands changes nothing.
func TestStaleReadHaltsNothing(t *testing.T) {
	h, ctx := newHall(t), t.Context()
	_, stop := h.start("a")
	h.submit("j", 3)
	h.train("w")
	stop()
	e, err := h.auth.Get(ctx, admin.JobKey("j"))
	noError(t, err)
	for _, stale := range []*admin.Decided{{}, {Revision: e.Revision + 1}} {
		if err := admin.HaltOutdated(ctx, h.auth, e, stale, admin.LostJob{}); !errors.Is(err, authority.ErrConflict) {
			t.Errorf("with the record at revision %d: %v", stale.Revision, err)
		}
	}
}

// TestHaltedByAnotherServer: a server that has not noticed the old store itself names the way out, too. It says nothing
// about a deleted job.
func TestHaltedByAnotherServer(t *testing.T) {
	h, ctx, logged := newHall(t), t.Context(), &lines{}
	h.editOptions = func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(logged, nil)) }
	n, stop := h.start("a")
	defer stop()
	h.submit("deleted", 3)
	h.train("w")
	h.delete(n, "deleted")
	h.submit("j", 3)
	h.train("w")
	e, err := h.auth.Get(ctx, admin.JobKey("j"))
	noError(t, err)
	h.await("the job is halted", func() bool { // its worker's leaving may be decided meanwhile
		decided, err := store.ReadDecided(ctx, h.auth, "j", ledger.State{})
		return err == nil && store.HaltOutdated(ctx, h.auth, e, decided, store.LostJob{Reason: "it is old"}) == nil
	})
	h.await("the server names the way out", func() bool { return logged.has(`tributary restore" jobs=j`) })
	if logged.has("jobs=deleted") {
		t.Error("the server offers to restore a deleted job")
	}
}

// TestSubmittedAgainAfterLostStore: the same job, submitted to a new store, neither overwrites nor inherits the
// checkpoints of the first submission.
func TestSubmittedAgainAfterLostStore(t *testing.T) {
	h := newHall(t)
	_, stop := h.start("a")
	h.submit("j", 3)
	h.train("w")
	h.await("the journal has the end", func() bool {
		return slices.ContainsFunc(h.decisions(), func(d *ledger.Decision) bool { return d.Kind == ledger.Finish })
	})
	stop()
	first, before := h.rec.SubmissionID(), h.contents("j")
	h.auth = authority.NewMemory(nil)
	n, stop := h.start("a")
	h.submit("j", 3)
	h.await("the job starts", func() bool { return n.run([]byte("j")) != nil })
	stop()
	const file = "gen-1-3.shard-0.db"
	if got := h.contents("j")["left-behind/submission-"+first.String()+"/"+file]; got == "" || got != before[file] {
		t.Errorf("the first submission's checkpoint is not kept: %v", slices.Sorted(maps.Keys(h.contents("j"))))
	}
	h.auth = authority.NewMemory(nil)
	noError(t, admin.RaiseTokens(t.Context(), h.auth, 1000)) // in place of the clock
	n, stop = h.startAlive()
	defer stop()
	if all, _ := h.planRestore(n); len(all) != 1 || all[0].Err != nil || all[0].Step != 0 {
		t.Errorf("the second submission has made no step, and its plan is %+v", all)
	}
}

// TestOrphansComeInPages: no answer grows with the number of jobs, and only the jobs that are asked for are read.
func TestOrphansComeInPages(t *testing.T) {
	defer func(size int) { orphanPage = size }(orphanPage)
	orphanPage = 1
	h := newHall(t)
	n, stop := h.start("a")
	for _, name := range []string{"j", "j-1", "k"} {
		h.submit(name, 3)
		h.await("the job starts", func() bool { return n.run([]byte(name)) != nil })
	}
	stop()
	h.auth = authority.NewMemory(nil)
	n, stop = h.startAlive()
	defer stop()
	if all, pages := h.planRestore(n); len(all) != 3 || pages != 4 {
		t.Errorf("%d jobs in %d pages, want 3 and an empty page", len(all), pages)
	}
	if all, pages := h.planRestore(n, "j-1"); len(all) != 1 || all[0].Job.Name != "j-1" || pages != 2 {
		t.Errorf("one job: %+v in %d pages", all, pages)
	}
}

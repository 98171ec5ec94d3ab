package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
)

// noTombstoneLists is a store that fails the test if the tombstones are listed, whose number only grows.
type noTombstoneLists struct {
	authority.Authority
	t *testing.T
}

func (a noTombstoneLists) List(ctx context.Context, prefix string) ([]authority.Entry, error) {
	if prefix == admin.DeletedPrefix {
		a.t.Error("all tombstones are listed")
	}
	return a.Authority.List(ctx, prefix)
}

// TestDelete: a deleted job leaves its tombstone and nothing else, also on a server that was
// absent, and the next job of its name is not taken for it.
func TestDelete(t *testing.T) {
	for _, server := range []string{"present", "absent", "absent until the name is in use again"} {
		t.Run(server, func(t *testing.T) {
			h, ctx := &hall{t: t, dial: comm.NewMemory().Connect, auth: noTombstoneLists{authority.NewMemory(nil), t}, dir: t.TempDir()}, t.Context()
			_, stop := h.start("a")
			defer func() { stop() }()
			h.submit("j", 3)
			if _, err := admin.PlanDeletion(ctx, h.auth, "j", false); !errors.Is(err, admin.ErrRunning) {
				t.Fatalf("a running job: %v", err)
			}
			h.train("w")
			dir := filepath.Join(h.dir, "a", "j")
			old, foreign := filepath.Join(dir, "gen-9-9.shard-0.db"), filepath.Join(dir, "notes")
			_, err := h.auth.CAS(ctx, authority.Op{Key: admin.RecordKey("j2")})
			noError(t, errors.Join(err, os.WriteFile(old, nil, 0o644), os.WriteFile(foreign, nil, 0o644)))
			onlyForeign := func() bool { files, _ := os.ReadDir(dir); return len(files) == 1 && files[0].Name() == "notes" }
			if server != "present" {
				stop()
			}
			h.await("the job is deleted", func() bool { // its worker's leaving may be decided meanwhile
				d, err := admin.PlanDeletion(ctx, h.auth, "j", false)
				return err == nil && nil == d.Do(ctx, h.auth, func() {
					h.await("its files are removed", func() bool { return server != "present" || onlyForeign() })
				})
			})
			entries, err := h.auth.List(ctx, "")
			left := ""
			for _, e := range entries {
				if !strings.HasPrefix(e.Key, admin.NodePrefix) {
					left += e.Key + " "
				}
			}
			if err != nil || left != "deleted.j ledger.j2 " {
				t.Errorf("keys: %s, %v", left, err)
			}
			if server == "absent" {
				_, stop = h.start("a")
				h.await("its files are removed", onlyForeign)
			}
			noError(t, admin.Restart(ctx, h.auth, h.rec))
			if strings.HasSuffix(server, "again") {
				_, stop = h.start("a")
			}
			h.train("w")
			if _, err := os.Stat(old); err == nil {
				t.Error("the new job has a checkpoint of the deleted one")
			}
			stop()
			_, stop = h.start("a")
			h.model() // the tombstone is older
		})
	}
}

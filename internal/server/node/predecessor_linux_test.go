package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/test/bubble"
	"tributary/job/plan"
)

// TestPredecessor: a server ends the lease of one that was killed in its folder, but not that
// of one in the folder that its own was copied from.
func TestPredecessor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		auth := authority.NewMemory(time.Now)
		in := func(dir string) *Node {
			n, err := NewNode(Options{Compiler: plan.Compiler{}, Name: "a", Dir: dir, Auth: auth})
			noError(t, err)
			unlock, err := checkpoint.Lock(dir)
			noError(t, err)
			n.lock = checkpoint.LockID(dir)
			noError(t, unlock())
			return n
		}
		dir, copied := t.TempDir(), filepath.Join(t.TempDir(), "copy")
		_, err := auth.Lease(t.Context(), admin.NodePrefix+"a", in(dir).says(), time.Hour)
		noError(t, err)
		noError(t, os.CopyFS(copied, os.DirFS(dir)))

		second := in(copied)
		if _, err := second.takeLease(t.Context()); err == nil || !strings.Contains(err.Error(), "folder "+dir) || !second.second.Load() {
			t.Errorf("in the copy: %v, want to hear of the process in %s", err, dir)
		}
		began := time.Now()
		if _, err := in(dir).takeLease(t.Context()); err != nil || time.Since(began) > 0 {
			t.Errorf("in the same folder: %v after %v, want the lease at once", err, time.Since(began))
		}
	})
}

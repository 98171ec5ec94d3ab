package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// smallFiles is a limit on the size of files that lets a server's trial pass, and no checkpoint.
const smallFiles = 16 << 10

func (r *rig) limitFiles(server string, bytes uint64) {
	limit := &unix.Rlimit{Cur: bytes, Max: unix.RLIM_INFINITY}
	closed(r.t, unix.Prlimit(r.procs[server].pid(), unix.RLIMIT_FSIZE, limit, nil))
}

// TestUnfitDiskIsLeft: a job leaves a server that has no room for its checkpoint, and its result is bitwise identical.
func TestUnfitDiskIsLeft(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newSteadyRig(t, moving(t, "shards=3", "workers=1"))
	r.workers()
	r.safe()
	r.limitFiles("ps-1", smallFiles)
	r.safe("ps-1")
	r.endsUndisturbed()
	r.ps(0, "unfit: writes to its disk fail: file too large", "nodes")
	r.limitFiles("ps-1", unix.RLIM_INFINITY)
	r.procs["ps-1"].says("this server is fit again", patience)
}

// TestUnfitDiskIsDrained: with replicas, the drain of such a server waits for the failover and loses no step.
func TestUnfitDiskIsDrained(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newSteadyRig(t, moving(t, "shards=3", "workers=1", "replicas=2", "timeouts.replace=1h", "timeouts.failover=5s"))
	r.workers()
	r.safe()
	r.limitFiles("ps-1", smallFiles)
	r.ps(0, "can be stopped", "drain", "ps-1")
	if s := r.safe("ps-1"); s.Rollbacks > 0 {
		t.Errorf("%d rollbacks", s.Rollbacks)
	}
	r.spec.Replicas, r.spec.Timeouts.Failover = 1, 0 // for the reference on one server
	r.endsUndisturbed()
}

// TestUnfitDiskOfOnlyServer: the commands that get a user out of a full disk work although the server is unfit.
func TestUnfitDiskOfOnlyServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newSteadyRig(t, moving(t, "servers=1", "shards=1", "workers=1"))
	r.workers()
	r.until("it has a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
	r.limitFiles("ps-1", 0)
	r.until("the server is unfit", func(s *watch.Status) bool { return strings.Contains(s.WaitingFor.String(), "unfit") })
	r.ps(0, "not replaced, because no server is left", "status", "moves")
	r.ps(0, "", "model", "moves", "--no-eval", "-o", filepath.Join(t.TempDir(), "model.safetensors"))
	r.ps(0, "has lost", "stop", "moves", "--force")
	r.ps(0, "", "model", "moves", "--no-eval", "-o", filepath.Join(t.TempDir(), "model.safetensors"))
	r.ps(0, "", "delete", "moves", "--force", "--yes")
	if left := r.partsOn("ps-1"); len(left) > 0 {
		t.Errorf("the deleted job has left %v", left)
	}
}

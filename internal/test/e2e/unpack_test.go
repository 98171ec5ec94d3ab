package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// TestBackupOverExistingJob unpacks a backup while its job exists. The job is restored only after it was deleted, and
// then at the step of the backup.
func TestBackupOverExistingJob(t *testing.T) {
	t.Parallel()
	r := newSteadyRig(t, smallJob(t, "name=j", "servers=1", "shards=2", "workers=1", "steps=20", "checkpoint={every: 10, keep: 1}"))
	r.workers()
	r.until("the job finishes", (*watch.Status).Ended)
	file := filepath.Join(t.TempDir(), "j.tar")
	r.ps(0, "at step 20", "backup", "j", "-o", file)
	r.ps(0, "resumes", "resume", "j", "--set", "steps=50")
	r.worker("w2").succeeds()
	unpack := func() { closed(t, exec.Command("tar", "-xf", file, "-C", filepath.Join(r.dir, "ps-1")).Run()) }
	unpack()
	r.ps(1, "ps-1 has a backup of step 20, but the job exists with a checkpoint at step 50", "restore", "--yes")
	r.ps(0, "", "delete", "j", "--yes")
	if left := fmt.Sprint(r.partsOn("ps-1")); strings.Contains(left, "-50.") {
		t.Errorf("the deleted job has left %s", left)
	}
	unpack()
	r.ps(0, "is restored at step 20", "restore", "--yes")
}

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// While a job waits for a checkpoint file, its workers name that file's shard, and not the ranks.
func TestWorkersNameMissingFile(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "servers=1", "shards=2", "workers=1", "steps=1000000"))
	r.workers()
	r.until("a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
	r.command("stop", "small").succeeds()
	r.procs["ps-1"].kill()
	r.procs["ps-1"].exits(patience)
	folder := filepath.Join(r.dir, "ps-1", "small")
	aside := filepath.Join(t.TempDir(), "aside")
	closed(t, os.Rename(folder, aside))
	r.server("ps-1")
	r.until("it waits for the file", func(s *watch.Status) bool { return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForCheckpoint })
	r.command("resume", "small", "--timeout", "1s").succeeds()
	r.until("it resumes", func(s *watch.Status) bool { return !s.Ended() })
	w := r.worker("w2")
	if w.says("cannot be read now", patience); strings.Contains(w.output(), "a rank to serve") {
		t.Errorf("the worker says:\n%s", w.output())
	}
}

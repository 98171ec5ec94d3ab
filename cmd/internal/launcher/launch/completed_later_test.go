package launch

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/cmd/internal/local/rundir"
)

func TestCompletionWaitsForTheStore(t *testing.T) {
	l := &launcher{cmd: &Cmd{}, cluster: &runCluster{}}
	l.cmd.Dir = filepath.Join(t.TempDir(), "run")
	l.cluster.auth = silentStore{}
	done := completion{Jobs: map[string]bool{"fit": true}, Saved: true}
	if l.storeCompletion(t.Context(), done) == nil {
		t.Fatal("a silent store has taken the completion")
	}
	if err := l.cmd.postpone(done); err != nil {
		t.Fatal(err)
	}
	if l.storePostponed(t.Context()); !rundir.Exists(l.cmd.completionPath()) {
		t.Fatal("the file is gone, although the store lacks it")
	}
	l.cluster.auth = authority.NewMemory(time.Now)
	if l.storePostponed(t.Context()); rundir.Exists(l.cmd.completionPath()) {
		t.Fatal("the file stays, and would apply to a later job")
	}
	if err := os.Mkdir(l.cmd.completionPath(), 0o700); err != nil || l.cmd.postpone(done) == nil {
		t.Fatal("a completion that is recorded nowhere is no error", err)
	}
}

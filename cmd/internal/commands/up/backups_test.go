package up

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// A run with one server gets a second one with its backups, and still starts that server when the backups go again.
func TestResumeChangesReplicas(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	if err := brief(dir, "servers=0").Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, replicas := range []int{2, 1} {
		steps := uint64(10 + 5*i)
		err := (&Cmd{Resume: dir, Flags: jobflags.Flags{Set: []string{fmt.Sprint("replicas=", replicas), fmt.Sprint("steps=", steps)}}}).Run(t.Context())
		if made := rundir.ReadSummary(dir).Step; err != nil || made != steps {
			t.Fatalf("replicas=%d: at step %d of %d: %v", replicas, made, steps, err)
		}
	}
	events, err := os.ReadFile(filepath.Join(dir, watch.EventsFile))
	if err != nil || strings.Contains(string(events), "lost its primary") || !rundir.Exists(filepath.Join(dir, "ps-2")) {
		t.Errorf("want a second server, and no event about lost replicas: %v\n%s", err, events)
	}
}

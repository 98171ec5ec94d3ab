package web

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofrs/flock"

	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/worker"
)

func TestEndedRunsOfTheLauncher(t *testing.T) {
	dir := t.TempDir()
	spec := job.Default()
	spec.Name = "fit"
	spec.Steps = 20
	rec, err := worker.NewRecord(spec)
	if err != nil {
		t.Fatal(err)
	}
	record, err := rec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir,
		"fit/cluster/ps-1/fit/submitted.json", `{"record":`+string(record)+"}",
		"fit/cluster/ps-1/fit/metrics.jsonl", measured,
		"fit/cluster/ps-1/fit/events.jsonl", `{"time":"2026-01-01T00:00:00Z","kind":"halt","text":"NaN"}`+"\n",
		"fit/cluster/ps-2/fit/metrics.jsonl", strings.ReplaceAll(measured, "7", "3"),
		"gan[1]/cluster/ps-1/critic/metrics.jsonl", measured,
		"gan[1]/cluster/ps-1/painter/metrics.jsonl", measured,
		"active/cluster/ps-1/active/metrics.jsonl", measured)
	old := time.Now().Add(-time.Hour)
	if err := os.Chtimes(filepath.Join(dir, "fit/cluster/ps-2/fit/metrics.jsonl"), old, old); err != nil {
		t.Fatal(err)
	}
	lock := flock.New(filepath.Join(dir, "active/cluster/ps-1/lock"))
	if err := lock.Lock(); err != nil {
		t.Fatal(err)
	}
	defer lock.Unlock()
	if got, want := ids(find([]string{dir})), []string{"fit", "gan[1]/critic", "gan[1]/painter"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	found := find([]string{filepath.Join(dir, "fit")})
	if !slices.Equal(ids(found), []string{"fit"}) {
		t.Fatalf("the run's own folder gives %q", ids(found))
	}
	r := newRun(&Server{}, found[0], "")
	r.look(t.Context(), false, false)
	if r.status.State != watch.Halted || r.status.Step != 7 || r.status.Loss != 0.5 {
		t.Errorf("the run is %s at step %d with the loss %v", r.status.State, r.status.Step, r.status.Loss)
	}
	if fields := new(Server).rowOf(found[0]).settings.fields; r.status.Steps != 20 || fields["steps"] != "20" {
		t.Errorf("the run's page has %d steps and its row %q, want 20", r.status.Steps, fields["steps"])
	}
	if v := r.say(); v.Command != "" || !strings.Contains(v.Hint, "repeat the command") {
		t.Errorf("the advice is %q %q", v.Hint, v.Command)
	}
}

package localrun

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/client"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/layout"
	"tributary/sim/local"
)

const steps = 4

// finishedRun trains the job "j" on two servers, and returns the folder that they leave.
func finishedRun(t *testing.T) *Run {
	r := &Run{Dir: t.TempDir()}
	servers, err := local.Start(t.Context(), local.Options{Servers: 2, Dir: filepath.Join(r.Dir, "cluster")})
	noError(t, err)
	defer func() { noError(t, servers.Close()) }()
	s := job.Default()
	s.Name, s.Servers, s.Shards, s.Workers, s.Ranks, s.Steps, s.Chunk = "j", 2, 2, 1, 1, steps, 100
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{200}}}}
	s.Data = job.Data{Name: "none"}
	_, err = servers.Submit(t.Context(), job.NewRecord(s, nil))
	noError(t, err)
	conn := servers.Connect("w")
	defer conn.Close()
	w, err := client.Join(t.Context(), client.Options{Conn: conn, Job: "j", Worker: "w"})
	noError(t, err)
	defer w.Close()
	work, err := w.Pull(t.Context())
	for err == nil {
		work, err = w.PushPull(t.Context(), client.Contribution{Step: work.Step, Version: work.Version, Grad: slices.Clone(work.Params), Loss: 1})
	}
	if !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	return r
}

// contents returns the bytes of every file below dir, by path.
func contents(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	noError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = string(b)
		return err
	}))
	return all
}

func TestEndedRunIsReadWithoutChangingIt(t *testing.T) {
	r := finishedRun(t)
	before := contents(t, r.Dir)
	saved, err := r.Open(t.Context(), "j")
	noError(t, err)
	if s := saved.Status(); s.State != watch.Finished || s.Step != steps || s.Steps != steps {
		t.Errorf("the status is %+v", s)
	}
	files, err := saved.Checkpoint(t.Context(), func(string) {})
	noError(t, err)
	if files.Step() != steps {
		t.Errorf("the checkpoint is at step %d", files.Step())
	}
	files.Close()
	if !maps.Equal(before, contents(t, r.Dir)) {
		t.Error("reading has changed the run's folder")
	}

	if _, err := r.Open(t.Context(), "other"); err == nil || !strings.Contains(err.Error(), `no job "other", but j`) {
		t.Errorf("another job: %v", err)
	}
	other := "ps-2" // The servers were closed at once, so only the coordinator is sure to have the last decision.
	if saved.Record.Coordinator == other {
		other = "ps-1"
	}
	noError(t, os.RemoveAll(filepath.Join(r.Dir, "cluster", other)))
	if _, err := r.Open(t.Context(), "j"); err == nil || !strings.Contains(err.Error(), "has no complete checkpoint") {
		t.Errorf("without one server's folder: %v", err)
	}
	if s, err := r.Status(t.Context(), "j"); err != nil || s.State != watch.Finished || s.Step != steps {
		t.Errorf("without one server's folder, the status is %+v, %v", s, err)
	}
}

func TestLatestLossIsNotBeyondTheCheckpoint(t *testing.T) {
	losses := map[uint64]float64{2: 0.5, 4: 0.25, 6: 0.125}
	for step, want := range map[uint64]float64{1: 0, 4: 0.25, 5: 0.25} {
		if got := latest(losses, step); got != want {
			t.Errorf("the loss at step %d is %v, want %v", step, got, want)
		}
	}
}

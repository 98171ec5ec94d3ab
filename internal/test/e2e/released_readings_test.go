package e2e

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestReleasedReadings opens jobs and models of each version of the rules for tables, on tables that these versions read
// differently. The models predict what they did, and the jobs reach the same weights.
func TestReleasedReadings(t *testing.T) {
	t.Parallel()
	closed(t, buildPlain())
	s := &stored{t: t, bin: plain, dir: t.TempDir()}
	unpack(t, released+"/readings/readings.tar.gz", s.dir)
	files, err := filepath.Glob(s.path("*.yaml"))
	if err != nil || len(files) == 0 {
		t.Fatalf("the stored jobs: %v, %v", files, err)
	}
	url := s.serve(s.path("broker"))
	// A stored job waits for only a minute from the servers' start, so all workers begin before anything slow.
	workers := map[string]*proc{}
	for _, file := range files {
		s.inStore("submit", file, "--nats", url) // It is the stored job, although a new one would read the table otherwise.
		name := strings.TrimSuffix(filepath.Base(file), ".yaml")
		workers[name] = startIn(t, s.path(""), name, filepath.Join(s.bin, "ps"), "worker", "run", "--job", name, "--nats", url)
	}
	for name, worker := range workers {
		worker.succeeds()
		t.Run(name, func(t *testing.T) {
			s := s.on(t)
			want, err := os.ReadFile(filepath.Join(s.dir, "final", name+".csv"))
			closed(t, err)
			if got := s.inStore("predict", name, s.rowsToPredict(name)); !bytes.Equal(got, want) {
				t.Errorf("the model predicts\n%.200s\nand it predicted\n%.200s", got, want)
			}

			s.inStore("up", "--plain", "--resume", name, "--set", "steps=6")
			s.inStore("up", "--plain", "--resume", name, "--set", "steps=8") // This reads what today's program has stored.
			s.hasFinalWeights(name, filepath.Join(s.path(name), "model.safetensors"))

			s.hasFinalWeights(name, s.model(url, name))
		})
	}
}

// rowsToPredict returns the table from which the released program predicted with the model of a job.
func (s *stored) rowsToPredict(job string) string {
	table, _, _ := strings.Cut(job, "-")
	if table == "shares" {
		table = "new-shares"
	}
	files, _ := filepath.Glob(s.path(table + ".*"))
	if len(files) != 1 {
		s.t.Fatalf("the table of %s: %v", job, files)
	}
	return files[0]
}

// inStore runs a command in the folder that has the jobs' tables, and returns its standard output.
func (s *stored) inStore(args ...string) []byte {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	var messages bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(binDir, s.bin, "ps"), args...)
	cmd.Dir, cmd.Env, cmd.Stderr = s.path(""), environment(s.t), &messages
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("tributary %s: %v\n%s%s", strings.Join(args, " "), err, out, &messages)
	}
	return out
}

func (s *stored) hasFinalWeights(job, file string) {
	s.t.Helper()
	got, _, err := readSafetensors(file)
	want, _, werr := readSafetensors(s.final(job))
	closed(s.t, errors.Join(err, werr))
	if !bytes.Equal(got, want) {
		s.t.Errorf("%s has other weights than the released program's: %s", file, firstDifference(got, want))
	}
}

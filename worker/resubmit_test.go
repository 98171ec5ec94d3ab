package worker_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"tributary/cluster/admin"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/sim/local"
	"tributary/worker"
)

// A program joins the job that an earlier release has stored with other rules, unless it holds examples already.
func TestProgramTakesTheStoredReading(t *testing.T) {
	t.Parallel()
	path, table := filepath.Join(t.TempDir(), "all.csv"), "age,outcome\n"
	for i := range 60 {
		table += fmt.Sprintf("%d,%d\n", 20+i*7%41, i%2)
	}
	must(0, os.WriteFile(path, []byte(table), 0o644))
	with := func(scaling string) *job.Spec {
		return must(jobfile.Parse(fmt.Appendf(nil, "{steps: 2, workers: 1, data: {path: %q, scaling: %q}}", path, scaling)))
	}
	c := must(local.Start(t.Context(), local.Options{Dir: t.TempDir()}))
	defer c.Close()
	stored := with("")
	stored.RestoreReading(5)
	must(c.Submit(t.Context(), must(worker.NewRecord(stored))))

	for what, rec := range map[string]*job.Record{
		"a named scaling": must(worker.NewRecord(with("standard"))),
		"a loaded task":   must(must(worker.NewTask(with(""))).Record()),
	} {
		if _, err := c.Submit(t.Context(), rec); !errors.Is(err, admin.ErrExists) {
			t.Errorf("%s: got %v, want another job", what, err)
		}
	}
	other := with("")
	other.Seed++
	if _, err := c.Submit(t.Context(), must(worker.NewRecord(other))); err == nil || other.Data.Reading.Outdated() {
		t.Errorf("another job has got the reading %d and %v", other.Data.Reading.Version(), err)
	}

	spec := with("")
	must(c.Submit(t.Context(), must(worker.NewRecord(spec))))
	if must(worker.NewTask(spec)).Schema.Standardized {
		t.Error("the program goes on standardising")
	}
	conn := c.Connect("w1")
	defer conn.Close()
	must(worker.Run(t.Context(), worker.Options{Data: conn, Control: conn, Job: spec.Name, Name: "w1"}))

	// With today's rules, a scaling that the user has removed is a difference.
	ranged, removed := with("range"), with("")
	ranged.Name, removed.Name = "today", "today"
	must(c.Submit(t.Context(), must(worker.NewRecord(ranged))))
	if _, err := c.Submit(t.Context(), must(worker.NewRecord(removed))); !errors.Is(err, admin.ErrExists) {
		t.Errorf("got %v, want another job", err)
	}
}

package worker_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
	"tributary/sim/local"
	"tributary/worker"
)

// A program that names no reading joins the job that a command has submitted, unless it holds examples already.
func TestProgramTakesTheStoredReading(t *testing.T) {
	t.Parallel()
	path, table := filepath.Join(t.TempDir(), "all.csv"), "age,outcome\n"
	for i := range 60 {
		table += fmt.Sprintf("%d,%d\n", 20+i*7%41, i%2)
	}
	must(0, os.WriteFile(path, []byte(table), 0o644))
	with := func(reading int) *job.Spec {
		return must(jobfile.Parse(fmt.Appendf(nil, "{steps: 2, workers: 1, data: {path: %q, reading: %d}}", path, reading)))
	}
	c := must(local.Start(t.Context(), local.Options{Dir: t.TempDir()}))
	defer c.Close()
	must(c.Submit(t.Context(), must(worker.NewRecord(with(6)))))

	for what, rec := range map[string]*job.Record{
		"a named reading": must(worker.NewRecord(with(5))),
		"a loaded task":   must(must(worker.NewTask(with(0))).Record()),
	} {
		if _, err := c.Submit(t.Context(), rec); !errors.Is(err, job.ErrOtherData) {
			t.Errorf("%s: got %v, want other data", what, err)
		}
	}
	other := with(0)
	other.Seed++
	if _, err := c.Submit(t.Context(), must(worker.NewRecord(other))); err == nil || other.Data.Reading != 0 {
		t.Errorf("another job has got the reading %d and %v", other.Data.Reading, err)
	}

	spec := with(0)
	must(c.Submit(t.Context(), must(worker.NewRecord(spec))))
	if !must(worker.NewTask(spec)).Schema.Standardized {
		t.Error("the program goes on scaling by range")
	}
	conn := c.Connect("w1")
	defer conn.Close()
	must(worker.Run(t.Context(), worker.Options{Data: conn, Control: conn, Job: spec.Name, Name: "w1"}))
}

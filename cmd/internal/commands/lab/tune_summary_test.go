package lab

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/job/jobfile"
)

// A search says before it starts what it will miss, tries each point once, and counts its failures.
func TestTuneSummary(t *testing.T) {
	var out strings.Builder
	defer func(was io.Writer) { cli.Out = was }(cli.Out)
	cli.Out = &out
	c := tuning(t, "optimizer.hyper.lr=0.01,-1,1e30")
	c.By, c.Trials = "", nil
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"warning: trials with optimizer.hyper.lr=-1 will fail", "search space   3 points, 3 tried\n",
		"trials         3 of 3, 2 failed, in " + filepath.Join(c.Dir, rundir.TrialsFile), ": the loss is not finite\n",
		": optimizer.hyper.lr: adamw: lr: want 0 or more, got -1\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}

// A searched rule replaces the built-in job's hyper-parameters. Those that the user gave are kept, or are refused by
// name.
func TestTuneKeepsGivenValues(t *testing.T) {
	s, err := tuning(t, "optimizer.rule=adamw,sgd", "optimizer.hyper.lr=0.5").search()
	if err != nil {
		t.Fatal(err)
	}
	for setting, hypers := range []int{2, 1} {
		trial, err := jobfile.Trial(s, []float32{float32(setting)})
		if err != nil || trial.Optimizer.Hyper["lr"] != 0.5 || len(trial.Optimizer.Hyper) != hypers {
			t.Errorf("%+v, %v", trial, err)
		}
	}
	_, err = tuning(t, "optimizer.rule=adamw,sgd", "optimizer.hyper.eps=0.5").search()
	wantLine(t, err, `optimizer.hyper.eps: sgd has no "eps"`)
	if _, err = tuning(t, "model.kind=mlp,softmax").search(); err != nil {
		t.Error(err)
	}
}

// A file with the values of the built-in job takes another model, as it did in earlier releases, and keeps what still applies.
func TestPrintedJobTakesAnotherModel(t *testing.T) {
	file := filepath.Join(t.TempDir(), "job.yaml")
	if err := os.WriteFile(file, jobflags.DigitsJob, 0o644); err != nil {
		t.Fatal(err)
	}
	s, err := (&jobflags.Flags{File: file, Set: []string{"model.kind=softmax", "optimizer.rule=sgd", "federated.clients=5"}}).Load()
	if err != nil || len(s.Model.Hidden) != 0 || s.Optimizer.Hyper["lr"] != 0.01 {
		t.Errorf("%+v, %v", s, err)
	}
	c := tuning(t, "model.kind=mlp,softmax")
	c.File = file
	if _, err := c.search(); err != nil {
		t.Error(err)
	}
}

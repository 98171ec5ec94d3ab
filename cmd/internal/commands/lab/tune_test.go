package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/test/tier"
)

// tuning returns a search with four short trials.
func tuning(t testing.TB, over string, sets ...string) *TuneCmd {
	up := brief(filepath.Join(t.TempDir(), "run"), sets...)
	return &TuneCmd{Flags: up.Flags, RunFlags: up.RunFlags, Over: []string{over}, Trials: new(4), By: "grid"}
}

func wantLine(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if got := fmt.Sprint(err); !strings.Contains(got, text) || strings.Contains(got, "\n") {
			t.Errorf("got %v, want one line with %q", err, text)
		}
	}
}

func TestTuneRefuses(t *testing.T) {
	for over, want := range map[string]string{
		"optimiser.rule=sgd,lion":     `did you mean "optimizer"`,
		"optimizer.hyper.lrr=0.1..1":  `did you mean "lr"`,
		"lr=0.1..1":                   "did you mean optimizer.hyper.lr",
		"seed=1..9":                   "luckiest seed",
		"workers=1..4":                "does not depend on it",
		"search.trials=1..4":          "what the search is",
		"optimizer.hyper.lr=":         "such as 0.001..1",
		"optimizer.hyper.lr=1..1":     "such as 0.001..1",
		"optimizer.hyper.lr=1..0.1":   "want 0.1..1",
		"optimizer.hyper.lr=1..inf":   "such as 0.001..1",
		"optimizer.hyper.lr=log:0..1": "such as 0.001..1",
		"optimizer.hyper.lr=0,1..0,5": "such as 0.001..1",
		"optimizer.hyper.lr=0.01...1": "such as 0.001..1",
		"optimizer.hyper.lr=0.1,":     "an empty value",
		"optimizer.hyper.lr=0.1":      "is one value",
		"optimizer.rule=sgd,lino":     `did you mean "lion"`,
	} {
		_, err := tuning(t, over).search()
		wantLine(t, err, want)
	}
	none := tuning(t, "optimizer.hyper.lr=0.1..1")
	none.Trials, none.By = new(0), ""
	_, err := none.search()
	wantLine(t, err, "search.trials", "got 0")
}

// --set changes the fields of a search that have no flag. A quorum counts trials, not their ranks.
func TestTuneTakesSets(t *testing.T) {
	s, err := tuning(t, "optimizer.hyper.lr=0.01..1", "objective=saddle", "search.parallel=8", "search.holdout=0.1").search()
	if err != nil || s.Name != "tune-digits" || s.Search.Parallel != 8 || s.Search.Holdout != 0.1 || s.Search.Minimise != "residual" {
		t.Errorf("%+v, %v", s, err)
	}
	c := tuning(t, "optimizer.hyper.lr=0.01..1", "closing={quorum: 3, grace: 1s, late: count}")
	c.By = "config"
	if _, err := c.search(); err != nil {
		t.Error(err)
	}
}

func TestTuneFailedTrials(t *testing.T) {
	c := tuning(t, "optimizer.hyper.lr=0.01,-1,1e30,0.02")
	c.Steps = 4
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(read(t, filepath.Join(c.Dir, rundir.TrialsFile))), "\n")
	if !strings.Contains(lines[2], "want 0 or more") || !strings.HasSuffix(lines[3], "the loss is not finite") {
		t.Errorf("no reasons in %q", lines)
	}
	best, err := (&jobflags.Flags{File: filepath.Join(c.Dir, rundir.BestFile)}).Load()
	if err != nil || best.IsSearch() || best.Steps != 6 || best.Optimizer.Hyper["lr"] != 0.02 {
		t.Errorf("the best job is %+v, %v", best, err)
	}
	wantLine(t, tuning(t, "optimizer.hyper.lr=1e30..1e31").Run(t.Context()), "all 4 trials failed, the last one: the loss is not finite")
	c = tuning(t, "model.hidden=[8],[4]")
	c.Keep = []string{"parameters < 10"}
	wantLine(t, c.Run(t.Context()), "infeasible", "nearest is trial 1 with model.hidden=[4]")
}

// Trials that are shorter than the warm-up still run, and a metric that is maximized keeps its sign.
func TestTuneShortTrialsAboveALimit(t *testing.T) {
	c := tuning(t, "optimizer.hyper.lr=1e-9,0.02", "steps=600")
	c.Steps, c.Keep = 10, []string{"accuracy < 0.999"}
	wantLine(t, c.Run(t.Context()), "want accuracy > 0.999")
	c.Keep = []string{"accuracy >= 0.999"}
	wantLine(t, c.Run(t.Context()), "no trial satisfies accuracy > 0.999", "lr=0.02 ")
	if table := string(read(t, filepath.Join(c.Dir, rundir.TrialsFile))); strings.Contains(table, ",-") {
		t.Errorf("negated measures in %s", table)
	}
}

// modelOf trains briefly and returns the model's file.
func modelOf(t testing.TB, sets ...string) string {
	c := brief(filepath.Join(t.TempDir(), "run"), sets...)
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(c.Dir, rundir.ModelFile)
}

func landscapeOf(t testing.TB, models ...string) *LandscapeCmd {
	return &LandscapeCmd{finishedFlags: finishedFlags{Models: models, Examples: 50}, Out: filepath.Join(t.TempDir(), "l.png"), Points: 3, Range: 1, Norm: "filter"}
}

func TestLandscape(t *testing.T) {
	digits := modelOf(t, "model.hidden=[4]", "checkpoint={every: 2, keep: 3}", "eval={every: 3, curvature: true}")
	table := modelOf(t, "search={trials: 1, over: [{field: batch, values: [4, 8]}]}")
	wantLine(t, landscapeOf(t, table).Run(t.Context()), "train its best job")
	c := landscapeOf(t, table, digits, table)
	c.Path = true
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	m, _ := c.read(digits)
	if table, centre := string(read(t, strings.TrimSuffix(c.Out, "png")+"csv")), fmt.Sprintf("\n0,0,%.6g\n", float32(m.around.Loss(m.params))); !strings.Contains(table, centre) {
		t.Errorf("no %q in %s", centre, table)
	}
	other, graph := modelOf(t, "data.name=reviews"), modelOf(t, "objective=colide", "steps=2")
	wantLine(t, landscapeOf(t, digits, other).Run(t.Context()), digits+" was trained on digits", other+" on reviews")
	wantLine(t, landscapeOf(t, graph).Run(t.Context()), graph, "colide has no matrices")
	read(t, filepath.Join(filepath.Dir(digits), "curvature.svg"))
	read(t, filepath.Join(filepath.Dir(graph), "graph.png"))
}

// A run is named by its folder. Copies of its model have their own names, and none of its checkpoints.
func TestLandscapeOfFoldersAndCopies(t *testing.T) {
	model := modelOf(t, "model.hidden=[4]", "checkpoint={every: 2, keep: 3}")
	run := filepath.Dir(model)
	a, b := filepath.Join(filepath.Dir(run), "a.safetensors"), filepath.Join(filepath.Dir(run), "b", "run", rundir.ModelFile)
	if err := errors.Join(os.Link(model, a), os.MkdirAll(filepath.Dir(b), 0o755), os.Link(model, b)); err != nil {
		t.Fatal(err)
	}
	c := landscapeOf(t, a, filepath.Dir(b), run, run)
	c.Job = filepath.Join(run, rundir.JobFile)
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("first,second,a,b/run,%s/run,%[1]s/run\n", filepath.Base(filepath.Dir(run)))
	if table := string(read(t, strings.TrimSuffix(c.Out, "png")+"csv")); !strings.HasPrefix(table, want) {
		t.Errorf("%s does not begin with %s", table, want)
	}
	c.Path = true
	wantLine(t, c.Run(t.Context()), a, "0 earlier checkpoints")
	wantLine(t, landscapeOf(t, t.TempDir()).Run(t.Context()), "has no "+rundir.ModelFile)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c = landscapeOf(t, run)
	for _, err := range []error{c.Run(ctx), (&CurvatureCmd{c.finishedFlags}).Run(ctx)} {
		if fmt.Sprint(err) != context.Canceled.Error() { // A bare cancellation ends the command without a message.
			t.Errorf("after Ctrl-C: %v", err)
		}
	}
}

// A curve is plotted even if the game halts before its first evaluation.
func TestGameRunsAway(t *testing.T) {
	for _, every := range []string{"5", "50"} {
		c := brief(filepath.Join(t.TempDir(), "run"), "objective=saddle", "optimizer.rule=sgd", "optimizer.hyper.lr=10", "steps=100", "eval.every="+every)
		wantLine(t, c.Run(t.Context()), "the job halted")
		read(t, filepath.Join(c.Dir, rundir.ResidualFile))
	}
}

// hearing is a writer that calls do whenever a command prints a given text.
type hearing struct {
	text string
	do   func()
}

func (h hearing) Write(b []byte) (int, error) {
	if strings.Contains(string(b), h.text) {
		h.do()
	}
	return len(b), nil
}

// Ctrl-C does not wait for slow trials, and keeps the results of the steps before.
func TestTuneStopsWithinATrial(t *testing.T) {
	tier.Long(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer func(out io.Writer) { cli.Out = out }(cli.Out)
	cli.Out = hearing{"trial 2/4", cancel}
	c := tuning(t, "steps=2,3,4,1000000000", "search.parallel=2")
	if err := c.Run(ctx); !errors.Is(err, cli.ErrStopped) {
		t.Fatal(err)
	}
	if lines := strings.Count(string(read(t, filepath.Join(c.Dir, rundir.TrialsFile))), "\n"); lines != 1+2 {
		t.Errorf("%d lines, want those of two trials", lines)
	}
	read(t, filepath.Join(c.Dir, rundir.BestFile))
}

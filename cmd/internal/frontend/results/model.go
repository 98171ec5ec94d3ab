// Package results fetches the model of a job that has ended, and saves it with its curves, CSV files and plots.
package results

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/internal/client"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

// Model holds the final parameters of a job and their evaluation.
type Model struct {
	Pipeline *plan.Pipeline
	Params   []float32
	Step     uint64
	Timeline uint64
	Measures []measure.Value  // the main metric first; empty unless the model was evaluated
	Baseline *rundir.Baseline // nil unless a classifier was evaluated
	Privacy  *privacy.Report  // nil unless the job is private
	Rows     []int64          // the number of rows of each embedding table; only [Export] sets it

	digest string
}

// Fetch reads the parameters of the ended job p from its servers. If task is not nil, Fetch also evaluates them on the
// task's test data.
func Fetch(ctx context.Context, link *cli.Link, p *plan.Pipeline, task *worker.Task) (*Model, error) {
	snap, err := client.Fetch(ctx, link.Data, link.Control, p)
	if err != nil {
		return nil, err
	}
	return evaluated(snap, p, task)
}

// FetchWithProgress is like [Fetch], and calls the function progress as the parameters arrive.
func FetchWithProgress(ctx context.Context, link *cli.Link, p *plan.Pipeline, task *worker.Task, progress func(client.Progress)) (*Model, error) {
	params := make(floats, 0, p.Layout.P)
	snap, err := client.Reader{Data: link.Data, Control: link.Control}.Export(ctx, p, &params, progress)
	if err != nil {
		return nil, err
	}
	snap.Params = params
	return evaluated(snap, p, task)
}

// evaluated returns the model in snap, with its measures if task is not nil.
func evaluated(snap *client.Snapshot, p *plan.Pipeline, task *worker.Task) (_ *Model, err error) {
	o := &Model{Pipeline: p, Params: snap.Params, Step: snap.Step, Timeline: snap.Timeline, Privacy: snap.Privacy}
	if task != nil && !task.Spec.IsSearch() { // The parameters of a search hold its results, not a model.
		if o.Measures, err = task.Outcome(snap.Params); err == nil {
			o.Baseline, err = BaselineOf(task, snap.Params, o.Measures)
		}
	}
	return o, err
}

// SaveCurves plots the loss and the main measure that [Model.Curves] reads, and writes the plot to path.
func (o *Model) SaveCurves(path, metrics string) error {
	c, err := o.Curves(metrics)
	if err != nil {
		return err
	}
	return curves.Compare(path, "updates", []curves.Measured{c})
}

// Curves reads the loss and the main measure by step from the given metrics file, and adds the final evaluation.
func (o *Model) Curves(metrics string) (curves.Measured, error) {
	var m curves.Measured
	by := o.Pipeline.Spec.Measures()[0]
	loss, acc, err := rundir.ReadMetrics(metrics, by.Name)
	if err != nil {
		return m, err
	}
	if x, ok := measure.Find(o.Measures, by.Name); ok {
		acc[o.Step] = x
	}
	m.Of = by.Title
	m.Steps, m.Loss = o.Series(loss)
	m.AccSteps, m.Acc = o.Series(acc)
	return m, nil
}

// Series returns the steps of m in ascending order as x, and their values as y. It omits steps after the model's step,
// which were rolled back, unless the job is asynchronous.
func (o *Model) Series(m map[uint64]float64) (x, y []float64) {
	keys := make([]uint64, 0, len(m))
	for k := range m {
		if k <= o.Step || o.Pipeline.Spec.Staleness < 0 {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	for _, k := range keys {
		x, y = append(x, float64(k)), append(y, m[k])
	}
	return x, y
}

// MeasuresClause formats the first two measures as a clause to append to a sentence, such as ", with a test accuracy of
// 97 %".
func MeasuresClause(all []measure.Value) string {
	if len(all) == 0 {
		return ""
	}
	text := fmt.Sprintf(", with a %s of %v", all[0].Title, all[0])
	if len(all) > 1 {
		text += " (" + measure.List(all[1:2]) + ")"
	}
	return text
}

// MeasuresLine formats the measures as one line of a run's report. Its last argument describes the test data, and is
// added in brackets.
func MeasuresLine(all []measure.Value, of string) string {
	if len(all) == 0 {
		return ""
	}
	more := of
	if len(all) > 1 {
		more = strings.TrimSuffix(measure.List(all[1:])+", "+of, ", ")
	}
	text := fmt.Sprintf("%-14s %v", all[0].Title, all[0])
	if more != "" {
		text += " (" + more + ")"
	}
	return text
}

// SaveSummary writes the run's summary to path. s is the job's final status, and took is the run's duration.
func (o *Model) SaveSummary(path string, s *watch.Status, took time.Duration) error {
	return rundir.SaveJSON(path, rundir.Summary{
		Job: s.Job, State: s.State, Step: o.Step, Steps: s.Steps, Timeline: o.Timeline, Numerics: o.Pipeline.Numerics,
		Digest: o.Digest(), Measures: o.Measures, Baseline: o.Baseline,
		Seconds: took.Seconds(), Parameters: o.Pipeline.Layout.P, Seed: o.Pipeline.Spec.Seed, Privacy: o.Privacy, Consensus: s.Consensus,
	})
}

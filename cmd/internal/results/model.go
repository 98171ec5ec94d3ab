// Package results fetches the model of a job that has ended, and saves it with its curves, tables and plots.
package results

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/client"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/rundir"
	"tributary/curves"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/watch"
	"tributary/worker"
)

// Model is the model that a job ended with.
type Model struct {
	Pipeline *plan.Pipeline
	Params   []float32
	Step     uint64
	Timeline uint64
	Measures []measure.Value // what it is judged by first; none unless it was measured
}

// Fetch reads the model over the wire and measures it by task, if there is one.
func Fetch(ctx context.Context, link *cli.Link, p *plan.Pipeline, task *worker.Task) (*Model, error) {
	snap, err := client.Fetch(ctx, link.Data, link.Control, p)
	if err != nil {
		return nil, err
	}
	o := &Model{Pipeline: p, Params: snap.Params, Step: snap.Step, Timeline: snap.Timeline}
	if task != nil && !task.Spec.IsSearch() { // whose model is a table
		o.Measures, err = task.Outcome(snap.Params)
	}
	return o, err
}

// SaveModel writes parameters with what is needed to use them, and nothing of the
// run that they come from: equal models are equal files.
func SaveModel(path string, l *layout.Layout, params []float32, rec *job.Record) error {
	if rec.Spec.IsSearch() {
		return SaveTensors(path, l, params, map[string]string{"format": "pt"})
	}
	l, params, err := worker.Whole(rec, l, params)
	if err == nil {
		l, params, err = worker.Remembered(rec, l, params)
	}
	if err != nil {
		return fmt.Errorf("save the model: %w", err)
	}
	meta := map[string]string{"format": "pt"}
	if err := worker.Describe(rec, meta); err != nil {
		return err
	}
	return SaveTensors(path, l, params, meta)
}

func SaveTensors(path string, l *layout.Layout, params []float32, meta map[string]string) error {
	b, err := checkpoint.Safetensors(l, params, meta)
	if err != nil {
		return err
	}
	if path == "-" {
		_, err = os.Stdout.Write(b)
	} else {
		err = checkpoint.WriteFile(path, b)
	}
	if err != nil {
		return fmt.Errorf("save the model: %w", err)
	}
	return nil
}

// SaveCurves draws what metrics.jsonl holds.
func (o *Model) SaveCurves(path, metrics string) error {
	c, err := o.Curves(metrics)
	if err != nil {
		return err
	}
	return curves.Compare(path, "updates", []curves.Measured{c})
}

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

// Series sorts values by step and leaves out those of a past that was rolled
// back.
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

// MeasuresClause says how good a model is, after a sentence about it.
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

// MeasuresLine is the line on how good a model is, on so many of what it was tried on.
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

func (o *Model) SaveSummary(path string, s *watch.Status, took time.Duration) error {
	return rundir.SaveJSON(path, rundir.Summary{
		Job: s.Job, State: s.State, Step: o.Step, Steps: s.Steps, Timeline: o.Timeline, Numerics: o.Pipeline.Spec.Numerics(),
		Digest: checkpoint.Digest(o.Params), Measures: o.Measures, Classified: rundir.ClassifierMeasures(o.Measures),
		Seconds: took.Seconds(), Parameters: o.Pipeline.Layout.P, Seed: o.Pipeline.Spec.Seed,
	})
}

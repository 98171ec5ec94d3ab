package main

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"tributary/internal/builtin/curves"
	"tributary/internal/sim/trial"
	"tributary/measure"
)

// experiment compares variants of a job over 5 seeds. Assignments have "; " between them.
type experiment struct {
	name, measure, job string
	variants           [][2]string // name and assignments
}

// edge is the largest eigenvalue over 2/rate; a table has its greatest value, not its last.
const edge = "eigenvalue × rate / 2"

var experiments = []experiment{
	{"tune", "best held-out loss", "model={kind: mlp, hidden: [128]}; ranks=1; steps=150; " +
		"search.over=[{field: optimizer.hyper.lr, from: 0.0001, to: 1, log: true}, {field: optimizer.hyper.weight_decay, from: 0.001, to: 10, log: true}]",
		[][2]string{{"config", "search.by=config"}, {"random", "search.by=random"}}},
	{"estimates", "accuracy", "model={kind: mlp, hidden: [16]}; ranks=1; steps=150; eval.every=10; optimizer={rule: sgd, hyper: {lr: 0.1, momentum: 0.9}, schedule: {kind: cosine}}",
		[][2]string{{"backpropagation", "estimate={}"}, {"coordinates", "estimate={rule: coordinates, hyper: {sparsity: 0}}"}, {"1,210 directions", "estimate={rule: directions, hyper: {directions: 1210, central: false}}"}}},
	{"saddle", "residual", "objective=saddle; ranks=1; batch=1; steps=10000; eval.every=100",
		[][2]string{{"descent-ascent, rate 0.04", "optimizer={rule: sgd, hyper: {lr: 0.04}}"}, {"optimistic", "optimizer={rule: optimistic}"}, {"aog", "optimizer={rule: aog}"}, {"cgo", "optimizer={rule: cgo, hyper: {alpha: 4, tolerance: 0.01}}"}}},
	{"warmup", edge, "model={kind: mlp, hidden: [32, 32]}; data.keep=256; ranks=1; batch=256; steps=150; eval={every: 5, curvature: true}; optimizer={rule: sgd, hyper: {lr: 1.5}}",
		[][2]string{{"rate 0.7", "optimizer.hyper.lr=0.7"}, {"rate 0.7, warm-up", "optimizer.hyper.lr=0.7; optimizer.schedule.warmup=100"},
			{"rate 1.5", "optimizer.schedule.warmup=0"}, {"rate 1.5, warm-up", "optimizer.schedule.warmup=100"}}},
	{"domains", "accuracy", "model={kind: mlp, hidden: [32]}; objective=dann; ranks=1; steps=600; eval.every=100; optimizer={rule: sgd, hyper: {lr: 0.3}}",
		[][2]string{{"source only", "objective.hyper.reversal=0"}, {"dann", "objective=dann"}, {"dann, rate 1", "optimizer.hyper.lr=1"},
			{"dann, rate 1, Heun", "steps=300; optimizer={rule: runge_kutta, hyper: {lr: 1}}"},
			{"cdan", "objective={rule: cdan, hyper: {reversal_steps: 100}}"},
			{"cdan with sam", "objective={rule: cdan, hyper: {reversal_steps: 100}}; optimizer.rule=sam; optimizer.hyper={only: ['fc*'], base_hyper: {lr: 0.3}}"}}},
}

// papers prints a table for each experiment, or those named, and draws the medians into a folder.
func papers(r *run, dir string, only []string) error {
	for _, e := range experiments {
		if len(only) > 0 && !slices.Contains(only, e.name) {
			continue
		}
		r.say("\n| %s | seed 1 | 2 | 3 | 4 | 5 |\n| --- |%s", e.measure, strings.Repeat(" ---: |", 5))
		panel, axis := curves.Panel{Aside: true, Label: e.measure, Log: e.measure != "accuracy"}, "updates"
		for _, v := range e.variants {
			runs, row := make([]curves.Line, r.times(5)), "| "+v[0]
			for seed := range runs {
				result, err := r.measure(&runs[seed], e.measure, fmt.Sprintf("%s; %s; seed=%d", e.job, v[1], seed+1))
				if err != nil {
					return fmt.Errorf("%s, %s: %w", e.name, v[0], err)
				}
				row += " | " + result
			}
			r.say("%s |", row)
			panel.Lines = append(panel.Lines, median(v[0], runs))
		}
		if e.name == "tune" {
			axis = "trials"
		}
		if err := curves.Chart(filepath.Join(dir, "paper-search-"+e.name+".svg"), axis, false, panel); err != nil {
			return err
		}
	}
	return nil
}

// measure runs a job or search, fills its curve, and returns its result.
func (r *run) measure(curve *curves.Line, name, sets string) (string, error) {
	if r.brief {
		sets += "; steps=2; optimizer.schedule.warmup=0"
	}
	task, err := taskOf(strings.Split(sets, "; ")...)
	if err != nil {
		return "", err
	}
	result, note := math.Inf(1), ""
	if c := &task.Spec.Search; task.Spec.IsSearch() {
		c.Trials = r.times(c.Trials)
		table, err := trial.Search(r.ctx, task)
		if err != nil {
			return "", err
		}
		for i, a := range c.Table(table).Results() {
			result = min(result, a.Value)
			curve.X, curve.Y = append(curve.X, float64(i+1)), append(curve.Y, result)
		}
		return fmt.Sprintf("%.3g", result), nil
	}
	rate, err := task.Spec.NewSchedule()
	if err != nil {
		return "", err
	}
	_, err = trial.Run(r.ctx, task, func(m trial.Measured) error {
		result, _ = measure.Find(m.Measures, name)
		if curve.X, curve.Y = append(curve.X, float64(m.Step)), append(curve.Y, result); name == edge {
			largest, _ := measure.Find(m.Measures, measure.Sharpness.Name)
			curve.Y[len(curve.Y)-1] = largest * rate(m.Step) / 2
			result, note = slices.Max(curve.Y), fmt.Sprintf(" (%.0f %%)", 100*m.Accuracy)
		}
		return nil
	})
	if errors.Is(err, trial.ErrNotFinite) {
		return "diverged", nil
	}
	return fmt.Sprintf("%.3g%s", result, note), err
}

// median is that of runs, as far as all of them went.
func median(name string, runs []curves.Line) curves.Line {
	out := curves.Line{Name: name, X: slices.MinFunc(runs, func(a, b curves.Line) int { return len(a.X) - len(b.X) }).X}
	for i := range out.X {
		var y []float64
		for _, run := range runs {
			y = append(y, run.Y[i])
		}
		slices.Sort(y)
		out.Y = append(out.Y, y[len(y)/2])
	}
	return out
}

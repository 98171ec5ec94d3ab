package main

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"math"
	"path/filepath"
	"strconv"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/metrics"
	"tributary/curves"
	"tributary/measure"
	"tributary/objective"
	"tributary/worker"
)

// What runs of games and graphs leave beside the files of any run.
const (
	residualFile = "residual.svg"
	graphFiles   = "graph" // .csv and .png
)

// mostShown is the length of the longest strategy that is printed.
const mostShown = 12

// solved shows the result of a game or graph.
func (u *up) solved(o *outcome) error {
	p := u.spec.Problem()
	if p.Graph != nil {
		base := filepath.Join(u.dir, graphFiles)
		u.show.say("graph          %s.csv, %s.png", base, base)
		return saveGraph(base, u.task, o.params)
	}
	for _, t := range u.pipe.Layout.Tensors {
		if p.Alone && t.Len <= mostShown {
			u.show.say("%-14s %.3f", filepath.Ext(t.Name)[1:], o.params[t.Offset:][:t.Len])
		}
	}
	if !p.Game {
		return nil
	}
	byStep, err := u.reported(objective.Residual)
	if err != nil {
		return err
	}
	byStep[o.Step], _ = measure.Find(o.Measures, objective.Residual.Name)
	return u.residuals(o.series(byStep))
}

// reported are the values of a measure in the run's metrics, by step.
func (u *up) reported(m measure.Measure) (map[uint64]float64, error) {
	_, byStep, err := readMetrics(filepath.Join(u.dir, metrics.MetricsFile), m.Name)
	return byStep, err
}

// ranAway draws the residuals of a game that has halted. If that was before its second evaluation,
// the few updates until then are made again in this process, and measured after each.
func (u *up) ranAway() error {
	if !u.spec.Problem().Game || u.spec.IsSearch() {
		return nil
	}
	byStep, err := u.reported(objective.Residual)
	if err != nil {
		return err
	}
	if len(byStep) < 2 && u.spec.Eval.Every > 0 {
		if again := u.firstResiduals(2 * u.spec.Eval.Every); again != nil {
			byStep = again
		}
	}
	if len(byStep) < 2 {
		u.show.say("too few evaluations for a curve of the residual (eval.every); if the game ran away, %s", calmer)
	}
	return u.residuals((&outcome{pipe: u.pipe, Step: math.MaxUint64}).series(byStep))
}

// firstResiduals are those of a game that leaves the finite numbers within so many updates, else nil.
func (u *up) firstResiduals(updates uint64) map[uint64]float64 {
	spec := *u.spec
	spec.Eval.Every = 1
	task, err := worker.TaskOn(&spec, u.task.Set)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	byStep := map[uint64]float64{}
	_, err = task.Alone(ctx, func(e worker.Evaluated) error {
		if byStep[e.Step], _ = measure.Find(e.Measures, objective.Residual.Name); e.Step >= updates {
			cancel()
		}
		return nil
	})
	if !errors.Is(err, worker.ErrNotFinite) {
		return nil
	}
	return byStep
}

// calmer is what helps a game that runs away.
const calmer = "lower optimizer.hyper.lr, or take the rule extragradient, optimistic or aog"

// residuals draws those of a game by step, and says so if it has run away.
func (u *up) residuals(x, y []float64) error {
	if len(y) < 2 {
		return nil
	}
	if last := y[len(y)-1]; last > 100*y[0] {
		u.show.say("the game ran away, from a residual of %.3g to %.3g: %s", y[0], last, calmer)
	}
	path := filepath.Join(u.dir, residualFile)
	u.show.say("residuals      %s", path)
	return curves.Chart(path, "updates", false, curves.Panel{Label: objective.Residual.Title, Log: true, Lines: []curves.Line{{X: x, Y: y}}})
}

// saveGraph writes the effects between columns as a table and a plot.
func saveGraph(base string, task *worker.Task, params []float32) error {
	effects, err := task.Graph(params)
	if err != nil {
		return err
	}
	names, rows := task.Schema.FeatureNames(), [][]string{{"cause", "effect", "weight"}}
	var edges []curves.Edge
	for _, e := range effects {
		edges, rows = append(edges, curves.Edge(e)), append(rows, []string{textCell(names[e.From]), textCell(names[e.To]), strconv.FormatFloat(e.By, 'g', 4, 64)})
	}
	return errors.Join(saveTable(base+".csv", rows), curves.Graph(base+".png", names, edges))
}

// saveTable writes a CSV file.
func saveTable(path string, rows [][]string) error {
	var b bytes.Buffer
	if err := csv.NewWriter(&b).WriteAll(rows); err != nil {
		return err
	}
	return checkpoint.WriteFile(path, b.Bytes())
}

package main

import (
	"bytes"
	"encoding/csv"
	"errors"
	"math"
	"path/filepath"
	"strconv"

	"tributary/checkpoint"
	"tributary/cluster/metrics"
	"tributary/curves"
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
	return u.residuals(false)
}

// residuals draws those of a game, and says so if it has run away.
func (u *up) residuals(halted bool) error {
	if !u.spec.Problem().Game || u.spec.IsSearch() {
		return nil
	}
	_, byStep, err := readMetrics(filepath.Join(u.dir, metrics.MetricsFile), objective.Residual.Name)
	if err != nil {
		return err
	}
	const calmer = "lower optimizer.hyper.lr, or take the rule extragradient, optimistic or aog"
	x, y := (&outcome{pipe: u.pipe, Step: math.MaxUint64}).series(byStep)
	switch {
	case len(y) > 1 && y[len(y)-1] > 100*y[0]:
		u.show.say("the game ran away, from a residual of %.3g to %.3g: %s", y[0], y[len(y)-1], calmer)
	case len(y) < 2 && halted:
		u.show.say("too few evaluations for a curve of the residual (eval.every); if the game ran away, %s", calmer)
	}
	if len(y) < 2 {
		return nil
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
		edges, rows = append(edges, curves.Edge(e)), append(rows, []string{names[e.From], names[e.To], strconv.FormatFloat(e.By, 'g', 4, 64)})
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

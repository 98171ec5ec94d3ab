package up

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"time"

	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/measure"
	"tributary/objective"
	"tributary/worker"
)

// mostShown is the maximum length of a tensor, such as a player's strategy, whose values are printed.
const mostShown = 12

// solved reports the results that only some objectives have. If the objective learns a graph, solved saves the graph.
// If the job has no neural network, solved prints the short parameter tensors. If the objective is a game between
// players, solved plots the distance from equilibrium (the residual).
func (u *Runner) solved(o *results.Model) error {
	p := u.spec.Problem()
	if p.Graph != nil {
		base := filepath.Join(u.dir, rundir.GraphFiles)
		u.show.Printf("graph          %s.csv, %s.png", base, base)
		return results.SaveGraph(base, u.task, o.Params)
	}
	for _, t := range u.pipe.Layout.Tensors {
		if p.Alone && t.Len <= mostShown {
			u.show.Printf("%-14s %.3f", filepath.Ext(t.Name)[1:], o.Params[t.Offset:][:t.Len])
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
	return u.residuals(o.Series(byStep))
}

// reported returns the values of a metric in the run's metrics file, by step.
func (u *Runner) reported(m measure.Measure) (map[uint64]float64, error) {
	_, byStep, err := rundir.ReadMetrics(filepath.Join(u.dir, rundir.MetricsFile), m.Name)
	return byStep, err
}

// ranAway plots a halted game's distance from equilibrium (its residual), to show whether the game diverged. If fewer
// than two evaluations were recorded, it reruns the first updates in this process to get points to plot.
func (u *Runner) ranAway() error {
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
		u.show.Printf("too few evaluations for a curve of the residual (eval.every); if the game ran away, %s", calmer)
	}
	return u.residuals((&results.Model{Pipeline: u.pipe, Step: math.MaxUint64}).Series(byStep))
}

// firstResiduals reruns a game in this process for the given number of updates. If the values become NaN or infinite,
// it returns the distance from equilibrium at each step until then. Otherwise it returns nil.
func (u *Runner) firstResiduals(updates uint64) map[uint64]float64 {
	spec := *u.spec
	spec.Eval.Every = 1
	task, err := worker.TaskOn(&spec, u.task.Set)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	byStep := map[uint64]float64{}
	_, err = task.RunLocal(ctx, func(e worker.Evaluated) error {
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

// calmer is the advice printed for a game that diverges.
const calmer = "lower optimizer.hyper.lr, or take the optimizer extragradient, optimistic or aog"

// residuals plots a game's distance from equilibrium, y, over the steps x, and warns if the game has diverged.
func (u *Runner) residuals(x, y []float64) error {
	if len(y) < 2 {
		return nil
	}
	if last := y[len(y)-1]; last > 100*y[0] {
		u.show.Printf("the game ran away, from a residual of %.3g to %.3g: %s", y[0], last, calmer)
	}
	path := filepath.Join(u.dir, rundir.ResidualFile)
	u.show.Printf("residuals      %s", path)
	return curves.Chart(path, "updates", false, curves.Panel{Label: objective.Residual.Title, Log: true, Lines: []curves.Line{{X: x, Y: y}}})
}

package up

import (
	"errors"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/cmd/internal/local/trials"
	"tributary/internal/builtin/curves"
	"tributary/internal/core/watch"
	"tributary/measure"
	"tributary/worker"
)

// curvatures plots the Hessian's largest eigenvalue and the gradient norm, for a run with eval.curvature. It also draws
// 2/lr, the eigenvalue above which gradient descent is unstable.
func (u *Runner) curvatures(o *results.Model) error {
	if !u.spec.Eval.Curvature {
		return nil
	}
	var panels []curves.Panel
	for _, m := range []measure.Measure{measure.Sharpness, measure.GradientNorm} {
		byStep, err := u.reported(m)
		if err != nil {
			return err
		}
		byStep[o.Step], _ = measure.Find(o.Measures, m.Name)
		x, y := o.Series(byStep)
		panels = append(panels, curves.Panel{Label: m.Title, Log: true, Lines: []curves.Line{{X: x, Y: y}}})
	}
	limit := curves.Line{Name: "2/rate", X: panels[0].Lines[0].X}
	for _, step := range limit.X {
		limit.Y = append(limit.Y, 2/u.pipe.LR(max(1, uint64(step))))
	}
	panels[0].Lines = append(panels[0].Lines, limit)
	path := filepath.Join(u.dir, rundir.CurvatureFile)
	u.show.Printf("curvature      %s", path)
	return curves.Chart(path, "updates", false, panels...)
}

// searched saves the files of a hyperparameter search, and reports how the search ended.
func (u *Runner) searched(s *watch.Status, o *results.Model, took time.Duration) error {
	u.show.Printf("%s after %.1f s", s.State, took.Seconds())
	if err := trials.CheckComparable(u.trialsDir(), u.spec.Search.Trials); err != nil {
		return err
	}
	best, err := results.SaveSearch(u.dir+string(filepath.Separator), u.task, o.Params, u.show.Printf)
	if s.State == watch.Stopped {
		u.show.Printf("resume with    %s", u.again())
	}
	if best == nil {
		return err
	}
	o.Measures, u.result = worker.TrialMeasures(u.spec, best), o
	u.log.Info("ended", "state", s.State, "best", best.Number, "took", took)
	u.show.Printf("digest         %s", checkpoint.Digest(o.Params))
	return errors.Join(err, rundir.SaveModel(filepath.Join(u.dir, rundir.ModelFile), u.pipe.Layout, o.Params, u.rec),
		o.SaveSummary(filepath.Join(u.dir, rundir.SummaryFile), s, took))
}

package worker

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"time"

	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/search"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/optim"
)

// trialWorkload runs a hyperparameter search. Each rank runs one trial per step and pushes the result as a row of the
// history. The settings depend only on the seed and the history.
type trialWorkload struct {
	spec   *job.Spec
	try    func(ctx context.Context, number int, settings []float32) (map[string]float64, error)
	buffer func(rank int, role optim.Role) []float32
	log    *slog.Logger

	step  uint64 // step is the update for which asked holds the settings of each rank, or 0.
	asked [][]float32
}

func newTrialWorkload(t *Task, buffer bufferFunc, log *slog.Logger) (*trialWorkload, error) {
	if t.runCommand != nil {
		return &trialWorkload{spec: t.Spec, try: t.runCommand, buffer: buffer, log: log}, nil
	}
	if _, err := newBatch(t); err != nil { // Report once what would make every trial fail.
		return nil, err
	}
	s := &trialWorkload{spec: t.Spec, buffer: buffer, log: log}
	if t.Spec.Search.Landscape.IsZero() {
		on := t.ForTrials()
		s.try = func(ctx context.Context, number int, settings []float32) (map[string]float64, error) {
			return Try(ctx, t.Spec, on, number, settings)
		}
		return s, nil
	}
	lossAt, err := t.landscape()
	s.try = func(_ context.Context, point int, _ []float32) (map[string]float64, error) {
		if loss := lossAt(point); loss < math.MaxFloat32 {
			return map[string]float64{"loss": loss}, nil
		}
		return nil, ErrNotFinite
	}
	return s, err
}

// ForTrials returns the data on which the trials of a search train and are evaluated; its test set is held out from the
// training examples. A job with an environment needs no holdout, since it is evaluated on new episodes.
func (t *Task) ForTrials() *dataset.Set {
	if t.World != nil {
		return t.Set
	}
	return t.HoldOut(t.Spec.Search.Holdout, t.Spec.Seed)
}

// Contribute implements [workload]. It runs the rank's trial. A failed trial is recorded in its row and is not an
// error.
func (s *trialWorkload) Contribute(ctx context.Context, work *client.Work, rank int) (con client.Contribution, err error) {
	c, out := s.spec.Rows(), s.buffer(rank, optim.Grad)
	clear(out)
	con = client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Examples: 1, Grad: out}
	first := int(work.Update-1) * c.Parallel
	if s.step != work.Update {
		history := c.Table(work.Params)
		if s.step, s.asked = work.Update, nil; len(history.Rows()) < s.spec.Search.Trials {
			s.asked, err = c.Next(s.spec.Seed, history, first, min(c.Parallel, c.Trials-first))
		}
	}
	if rank >= len(s.asked) {
		return con, err
	}
	row := search.Row{Number: first + rank, Settings: s.asked[rank]}
	row.Measured, err = s.try(ctx, row.Number, row.Settings)
	if ctx.Err() != nil {
		return con, ctx.Err()
	}
	if cannotRun(s.spec, err) {
		return con, err
	}
	if row.Fault = FaultOf(err); err != nil {
		s.log.Warn("a trial failed", "trial", row.Number, "err", err)
	}
	row.Write(c, out, -1)
	con.Loss = row.Measured["loss"]
	return con, nil
}

// FaultOf classifies an error of [Try] as the fault to record in the search's history.
func FaultOf(err error) search.Fault {
	var refused job.Problems
	var failed *TrialError
	switch {
	case err == nil:
		return search.Fine
	case errors.As(err, &failed):
		return failed.Fault
	case errors.As(err, &refused):
		return search.Refused
	case errors.Is(err, ErrNotFinite):
		return search.NotFinite
	}
	return search.Broken
}

// trialOf creates the task for the trial of search s with the given number and settings, on the data on.
func trialOf(s *job.Spec, on *dataset.Set, number int, settings []float32) (*Task, error) {
	spec, err := jobfile.Trial(s, settings)
	if err != nil {
		return nil, err
	}
	spec.Seed = s.Search.Seed(s.Seed, number)
	spec.Eval.Every = 0 // Only the final model is evaluated.
	return TaskOn(spec, on)
}

// WhyFailed returns a one-line reason why the trial in row r failed, or "" if it did not. The history holds only numbers,
// so the reason is reconstructed from the trial's settings.
func (t *Task) WhyFailed(r *search.Row) string {
	switch {
	case r.Fault == search.Fine:
		return ""
	case t.Spec.Search.RunsCommand():
		return commandFault(&t.Spec.Search, r.Fault)
	case r.Fault == search.NotFinite:
		return ErrNotFinite.Error()
	}
	var rec *job.Record
	task, err := trialOf(t.Spec, t.ForTrials(), r.Number, r.Settings)
	if err == nil {
		rec, err = task.Record()
	}
	if err == nil {
		_, err = plan.CompileAlone(rec)
	}
	if err == nil {
		return "see the worker's log"
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// Try runs the trial of search s with the given number and settings. It trains on the training set of on, and returns
// the metrics on its test set by the names under which searches minimize them.
func Try(ctx context.Context, s *job.Spec, on *dataset.Set, number int, settings []float32) (map[string]float64, error) {
	task, err := trialOf(s, on, number, settings)
	if err != nil {
		return nil, err
	}
	begin, m := time.Now(), map[string]float64{}
	params, err := task.RunLocal(ctx, func(e Evaluated) error {
		for _, v := range e.Measures {
			if m[job.Minimised(v.Measure)] = v.Value; v.Better == measure.Higher {
				m[job.Minimised(v.Measure)] = -v.Value
			}
		}
		m["loss"], m["error"] = e.Loss, 1-e.Accuracy
		return nil
	})
	m["seconds"], m["parameters"] = time.Since(begin).Seconds(), float64(len(params))
	return m, err
}

// tensors returns the tensors that servers keep for the job: the model's parameters, or the history of a search.
func (t *Task) tensors() ([]layout.Tensor, error) {
	if t.Spec.Kind() == job.KindSearch {
		l, err := layout.New(t.Spec.Rows().Tensors(), 0)
		if err != nil {
			return nil, err
		}
		return l.Tensors, nil
	}
	m, err := t.NewModel()
	if err != nil {
		return nil, err
	}
	return m.Tensors(), nil
}

// Prepare implements [workload]. A trial needs only the history, which is the job's parameters.
func (s *trialWorkload) Prepare(context.Context, *client.Worker, *client.Work) error { return nil }

// Evaluate implements [workload]. It returns the metrics of the best trial in the history, if there is one.
func (s *trialWorkload) Evaluate(_ uint64, history []float32) []measure.Value {
	best, _ := s.spec.Rows().Table(history).Best(s.spec.Seed)
	if best == nil {
		return nil
	}
	return TrialMeasures(s.spec, best)
}

// Pace marks the workload's steps as slow, with the patience for searches.
func (s *trialWorkload) Pace() pace { return pace{slow: true, patience: searchPatience} }

// TrialMeasures converts a row of a search's history into the metrics that the searched job would report, with
// their usual names and signs.
func TrialMeasures(s *job.Spec, r *search.Row) (all []measure.Value) {
	for _, m := range s.Measures() {
		x, ok := r.Measured[job.Minimised(m)]
		switch {
		case ok && m.Better == measure.Higher:
			x = -x
		case ok:
		case m.Name == measure.Accuracy.Name:
			x, ok = r.Measured["error"]
			x = 1 - x
		case m.Name == measure.TestLoss.Name:
			x, ok = r.Measured["loss"]
		}
		if ok {
			all = append(all, m.Of(x))
		}
	}
	return all
}

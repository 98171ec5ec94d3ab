package worker

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"time"

	"tributary/client"
	"tributary/dataset"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/optim"
	"tributary/search"
)

// searcher answers the questions of a search: each rank runs a trial per step and pushes what
// came out. What it asks follows from the seed and the table alone, so that any worker can
// serve any rank. It is used by one goroutine.
type searcher struct {
	spec   *job.Spec
	try    func(ctx context.Context, number int, settings []float32) (map[string]float64, error)
	buffer func(rank int, role optim.Role) []float32
	log    *slog.Logger

	step  uint64 // that the questions are of; 0: none yet
	asked [][]float32
}

func newSearcher(t *Task, buffer func(int, optim.Role) []float32) (*searcher, error) {
	s := &searcher{spec: t.Spec, buffer: buffer, log: slog.New(slog.DiscardHandler)}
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

// ForTrials is what the trials of a search train and are judged on. A world needs no part held
// out: it is measured in new episodes.
func (t *Task) ForTrials() *dataset.Set {
	if t.World != nil {
		return t.Set
	}
	return t.HoldOut(t.Spec.Search.Holdout, t.Spec.Seed)
}

// contribution runs the trial of a rank. It fails only if ctx ends.
func (s *searcher) contribution(ctx context.Context, work *client.Work, rank int) (con client.Contribution, err error) {
	c, out := s.spec.Rows(), s.buffer(rank, optim.Grad)
	clear(out)
	con = client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Examples: 1, Grad: out}
	first := int(work.Update-1) * c.Parallel
	if s.step != work.Update {
		table := c.Table(work.Params)
		if s.step, s.asked = work.Update, nil; len(table.Rows()) < s.spec.Search.Trials {
			s.asked, err = c.Next(s.spec.Seed, table, first, min(c.Parallel, c.Trials-first))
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
	if row.Fault = FaultOf(err); err != nil {
		s.log.Warn("a trial failed", "trial", row.Number, "err", err)
	}
	row.Write(c, out, -1)
	con.Loss = row.Measured["loss"]
	return con, nil
}

// FaultOf sorts the errors of [Try].
func FaultOf(err error) search.Fault {
	var refused job.Problems
	switch {
	case err == nil:
		return search.Fine
	case errors.As(err, &refused):
		return search.Refused
	case errors.Is(err, ErrNotFinite):
		return search.NotFinite
	}
	return search.Broken
}

// trialOf is the task of a trial.
func trialOf(s *job.Spec, on *dataset.Set, number int, settings []float32) (*Task, error) {
	spec, err := jobfile.Trial(s, settings)
	if err != nil {
		return nil, err
	}
	spec.Seed = s.Search.Seed(s.Seed, number)
	spec.Eval.Every = 0 // only the end counts
	return TaskOn(spec, on)
}

// WhyFailed is the reason why a trial of the task's search failed, on one line. A table has only
// numbers, so it is found again from the settings.
func (t *Task) WhyFailed(r *search.Row) string {
	switch r.Fault {
	case search.Fine:
		return ""
	case search.NotFinite:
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

// Try runs trial number of the job that a search asks about with the given settings, on a set whose test part
// the trial does not see, and measures it there.
func Try(ctx context.Context, s *job.Spec, on *dataset.Set, number int, settings []float32) (map[string]float64, error) {
	task, err := trialOf(s, on, number, settings)
	if err != nil {
		return nil, err
	}
	begin, m := time.Now(), map[string]float64{}
	params, err := task.Alone(ctx, func(e Evaluated) error {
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

// tensors are what servers keep of the job: those of its model or, of a search, the table.
func (t *Task) tensors() ([]layout.Tensor, error) {
	if t.Spec.IsSearch() {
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

// report tells the job how good the best trial is until now.
func (s *searcher) report(ctx context.Context, w *client.Worker, made uint64, params []float32) {
	best, _ := s.spec.Rows().Table(params).Best(s.spec.Seed)
	if best == nil {
		return
	}
	var err error
	for _, v := range JudgedAs(s.spec, best) {
		err = errors.Join(err, w.Report(ctx, made, v.Name, v.Value))
	}
	if err != nil {
		s.log.Debug("the best trial is not reported", "err", err)
	}
}

// JudgedAs is a row of a search's table as the job that it asks about reports it.
func JudgedAs(s *job.Spec, r *search.Row) (all []measure.Value) {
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

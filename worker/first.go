package worker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
	"tributary/train"
)

// GivesFirst reports whether a job begins with other parameters than those of its seed.
func GivesFirst(s *job.Spec) bool {
	d, ok := objective.Lookup(s.Loss.Rule)
	return !s.IsSearch() && (initFile(s) != "" || ok && d.Start != nil) // a table begins empty
}

// FirstParams are those that a job begins with if [GivesFirst]. The tensors of an
// objective's own need not be in the file of a model that was trained without it.
func FirstParams(s *job.Spec, l *layout.Layout) ([]float32, error) {
	w, err := fromFile(s, l)
	if err != nil || len(w) == l.P {
		return w, err
	}
	t, err := NewTask(s)
	if err != nil {
		return nil, err
	}
	return t.first(l, w)
}

// First returns the parameters that the job begins with if they do not all follow from the
// seed: those of a file, and tensors of an objective's own. Otherwise it returns nil.
func (t *Task) First(l *layout.Layout) ([]float32, error) {
	if !GivesFirst(t.Spec) {
		return nil, nil
	}
	w, err := fromFile(t.Spec, l)
	if err != nil || len(w) == l.P {
		return w, err
	}
	return t.first(l, w)
}

// initFile has the model that the job goes on with: of the tasks before, unless it names one.
func initFile(s *job.Spec) string { return cmp.Or(s.Model.Init, s.Loss.Past) }

// fromFile returns the parameters in the file that the job names, if any: all, or those of
// the model without the tensors of the objective's own, which come last.
func fromFile(s *job.Spec, l *layout.Layout) ([]float32, error) {
	file := initFile(s)
	if file == "" {
		return nil, nil
	}
	meta, err := checkpoint.ReadMetadata(file)
	if err != nil {
		return nil, fmt.Errorf("model.init: %w", err)
	}
	critics, err := continuesPolicy(s, file, meta)
	if err != nil {
		return nil, fmt.Errorf("model.init: %w", err)
	}
	own := slices.IndexFunc(l.Tensors, func(t layout.Tensor) bool { return strings.HasPrefix(t.Name, ownPrefix) })
	if own > 0 && meta[metaLoss] == "" && !critics {
		if l, err = layout.New(l.Tensors[:own], 0); err != nil {
			return nil, err
		}
	}
	w, err := checkpoint.ReadSafetensors(file, l)
	if err != nil {
		return nil, fmt.Errorf("model.init: %w", err)
	}
	return w, nil
}

// first completes given parameters by those that follow from the seed and the first batch.
func (t *Task) first(l *layout.Layout, given []float32) ([]float32, error) {
	w := make([]float32, l.P)
	l.InitParams(t.Spec.Seed, layout.Range{Hi: l.P}, w)
	copy(w, given)
	return w, t.start(w)
}

// start gives the tensors in w that follow from the first batch their values.
func (t *Task) start(w []float32) error {
	c, err := t.criterion()
	if err != nil || c == nil || c.loss.Start == nil {
		return err
	}
	spec := t.model
	spec.Loss = starter{c}
	m, err := train.NewModel(spec, train.Shape(t.Train.Shape()))
	if err != nil {
		return err
	}
	next := make([]float32, len(w))
	b := batch{task: t, model: m, criterion: c}
	b.take(t.firstBatch(), b.moment(0))
	b.grad(w, next)
	own := len(w)
	for i := range c.tensors {
		own -= c.tensors[i].Len
	}
	copy(w[own:], next[own:])
	return nil
}

// firstBatch is what rank 0 sees first, or as many examples of client 0.
func (t *Task) firstBatch() []int {
	if clients, _, local := t.Spec.Population(); clients > 0 {
		return t.Parts[0][:min(len(t.Parts[0]), local.Batch)]
	}
	return newStreams(t, t.Spec.RankCount()).batch(nil, 0, 0, t.Spec.Batch)
}

// starter is a criterion whose gradient by tensors of its own are their first values.
type starter struct{ *criterion }

// Take implements [train.Loss].
func (c starter) Take(y []int32, s *train.Scored) float64 {
	clear(s.ByScores)
	c.each(c.begin(y), s, c.give)
	c.loss.First()
	c.own(s, func(i, _ int, x slot) { narrow(x.by, c.loss.Value(c.by[i]).Data()) })
	return 0
}

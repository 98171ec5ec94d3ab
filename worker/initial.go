package worker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
)

// HasInitialParams reports whether the submitter must supply the job's initial parameters, because they come from a
// file or from the first batch and not only from the seed.
func HasInitialParams(s *job.Spec) bool {
	d, ok := objective.Lookup(s.Loss.Rule)
	return s.Kind() != job.KindSearch && (initFile(s) != "" || ok && d.Start != nil) // A search's history begins empty.
}

// InitialParams returns the initial parameters of a job for which [HasInitialParams] is true. It loads the data only if
// the model file does not have all tensors, as when the model was trained without the objective's own tensors, or if
// it must be converted for standardised rows.
func InitialParams(s *job.Spec, l *layout.Layout) ([]float32, error) {
	rows, err := initialScaling(s)
	if err != nil {
		return nil, err
	}
	w, err := fromFile(s, l, rows)
	if err != nil || len(w) == l.P {
		return w, err
	}
	if s.HasTables() { // The file lacks only the padding.
		return append(w, make([]float32, l.P-len(w))...), nil
	}
	t, err := submittedTask(s)
	if err != nil {
		return nil, err
	}
	return t.completeInitial(l, w)
}

// InitialParams returns the job's initial parameters if they come from a file or from the first batch. It returns nil
// if they depend only on the seed.
func (t *Task) InitialParams(l *layout.Layout) ([]float32, error) {
	if !HasInitialParams(t.Spec) {
		return nil, nil
	}
	w, err := fromFile(t.Spec, l, t.Schema)
	if err != nil || len(w) == l.P {
		return w, err
	}
	return t.completeInitial(l, w)
}

// initFile returns the model file from which the job starts: model.init, or else objective.past. It is empty if there
// is none.
func initFile(s *job.Spec) string { return cmp.Or(s.Model.Init, s.Loss.Past) }

// ConvertsInitialParams reports whether the job's initial model was trained with the other kind of scaling. Only
// [InitialParams] then gives the parameters, and the file must not be uploaded as it is.
func ConvertsInitialParams(s *job.Spec) (bool, error) {
	trained := schemaOfModel(initFile(s))
	if trained == nil || s.OwnWorkers() || s.HasWorld() {
		return false, nil
	}
	standardized, err := standardizes(s)
	return err == nil && standardized != trained.Standardized, err
}

// initialScaling returns the schema for which the job's initial model must be converted, or nil if it fits as it is.
func initialScaling(s *job.Spec) (*dataset.Schema, error) {
	if converts, err := ConvertsInitialParams(s); !converts {
		return nil, err
	}
	if trained := schemaOfModel(initFile(s)); trained != nil && trained.Standardized {
		return trained.ByRange(), nil
	}
	t, err := submittedTask(s)
	if err != nil {
		return nil, err
	}
	return t.Schema, nil
}

// fromFile reads the parameters in the job's initial model file, and returns nil if there is no such file. The result
// lacks the objective's own tensors, which come last, if the model was trained without them.
func fromFile(s *job.Spec, l *layout.Layout, rows *dataset.Schema) ([]float32, error) {
	file := initFile(s)
	if file == "" {
		return nil, nil
	}
	l, err := tensorsInFile(s, file, l)
	if err != nil {
		return nil, err
	}
	w, err := readModel(file, l, rows)
	if err != nil {
		return nil, fmt.Errorf("model.init: %w", err)
	}
	return w, nil
}

// tensorsInFile returns the layout of the tensors of l that the job takes from its initial model file.
func tensorsInFile(s *job.Spec, file string, l *layout.Layout) (*layout.Layout, error) {
	if s.HasTables() {
		return denseInFile(s, file, l)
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
		return layout.New(l.Tensors[:own], 0)
	}
	return l, nil
}

// completeInitial returns initial parameters that start with given. The others are initialized from the seed and from
// the first batch.
func (t *Task) completeInitial(l *layout.Layout, given []float32) ([]float32, error) {
	w := make([]float32, l.P)
	l.InitParams(t.Spec.Seed, layout.Range{Hi: l.P}, w)
	copy(w, given)
	return w, t.start(w)
}

// start initializes the objective's own tensors in w from the first batch, if the objective asks for that.
func (t *Task) start(w []float32) error {
	c, err := t.lossAdapter()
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
	b := batch{task: t, model: m, lossAdapter: c}
	b.take(t.firstBatch(), b.moment(0))
	b.grad(w, next)
	own := len(w)
	for i := range c.tensors {
		own -= c.tensors[i].Len
	}
	copy(w[own:], next[own:])
	return nil
}

// firstBatch returns the indices of the first batch of rank 0, or of one batch of client 0 in a job with rounds.
func (t *Task) firstBatch() []int {
	if clients, _, local := t.Spec.Population(); clients > 0 {
		return t.Parts[0][:min(len(t.Parts[0]), local.Batch)]
	}
	return newStreams(t, t.Spec.RankCount()).batch(nil, 0, 0, t.Spec.Batch)
}

// starter is a loss that writes the initial values of the objective's own tensors in place of their gradients.
type starter struct{ *lossAdapter }

// Take runs the loss's initialization on the first batch and writes the initial values of the loss's own tensors in
// place of their gradients. It returns 0.
func (c starter) Take(y []int32, s *train.Scored) float64 {
	clear(s.ByScores)
	c.each(c.begin(y), s, c.give)
	c.loss.First()
	c.eachOwnTensor(s, func(i, _ int, x slot) { narrow(x.by, c.loss.Value(c.by[i]).Data()) })
	return 0
}

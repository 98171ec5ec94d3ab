package world

import (
	"fmt"
	"slices"
	"strings"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
)

// Source samples rollouts from an environment and turns them into batches for an objective. It is not safe for
// concurrent use.
type Source struct {
	World
	config  Config
	loss    *objective.Loss
	key     rng.Key
	columns []Column // the world's, and those that the objective prepares
	own     []layout.Tensor

	kept     []Rollout // views of a state
	order    []int     // of the units in an epoch
	orderKey rng.Key
	batch    *Rollout
	age      []float64 // of its units, in rollouts
	x        []float32 // that the model scores for batch
}

// NewSource creates the environment that c describes, and returns a source of batches from it for the objective l,
// which must have a Policy.
func NewSource(c Config, l *objective.Loss, seed uint64) (*Source, error) {
	d, err := Find(c.Name)
	if err != nil {
		return nil, err
	}
	if min(c.Games, c.Steps, 1+c.Replay) < 1 || max(c.Games, c.Steps, c.Replay) > MaxCount {
		return nil, fmt.Errorf("%d games, %d steps, replay %d: want up to %d each, and at least one move", c.Games, c.Steps, c.Replay, MaxCount)
	}
	hyper, err := (&optim.Def{Name: d.Name, Hypers: d.Hypers}).Resolve(c.Hyper)
	if err != nil {
		return nil, err
	}
	w, err := d.New(Setup{Games: c.Games, Steps: c.Steps, Hyper: hyper, Stored: c.Stored != "", Seed: seed, Loss: l})
	if err != nil {
		return nil, err
	}
	if gamesOf(w) == nil && c.Stored != "" {
		return nil, fmt.Errorf("%s has no moves that could be stored: leave out world.stored", c.Name)
	}
	spec := w.Spec()
	spec.Replay = c.Replay
	if err := suits(l, c.Name, spec); err != nil {
		return nil, err
	}
	l.Batch().Shape = spec.Shape
	s := &Source{World: w, config: c, loss: l, key: rng.New(seed, "world"),
		columns: slices.Clone(spec.Columns), own: ownOf(l, spec.Shape), kept: make([]Rollout, 1+c.Replay)}
	for _, name := range l.Policy.Prepared {
		s.columns = append(s.columns, Column{Name: name, Rows: spec.Columns[0].Rows, Cols: 1})
	}
	return s, nil
}

// suits says why an objective cannot learn from a world.
func suits(l *objective.Loss, name string, s *Spec) error {
	lacks := slices.DeleteFunc(slices.Clone(l.Columns), func(c string) bool { return find(s.Columns, c) >= 0 || slices.Contains(s.Derived, c) })
	if len(lacks) > 0 {
		return Lacks(l, name, lacks)
	}
	if l.Policy.Check == nil {
		return nil
	}
	if err := l.Policy.Check(l.Hyper(), s.Shape); err != nil {
		if name == Logged {
			return fmt.Errorf("%s %w, or another objective for this file; world.hyper.actions says how its actions are read", l.Name, err)
		}
		return fmt.Errorf("%s %w", l.Name, err)
	}
	return nil
}

// Lacks returns the error to report when the data set or environment called name lacks columns that the objective l
// needs.
func Lacks(l *objective.Loss, name string, columns []string) error {
	return fmt.Errorf("%s needs the columns %s, which %s lacks: try %s", l.Name, strings.Join(columns, ", "), name, suitableWorld(l))
}

// NotFromFile returns the error to report when a policy objective is given a data file. No column in the file would
// help, because the policy itself generates the examples that the objective learns from.
func NotFromFile(l *objective.Loss, file string) error {
	if slices.Contains(l.Columns, "token") {
		return fmt.Errorf("%s cannot learn from %s, because the built-in policies do not read text: train a language model on the file from PyTorch "+
			"(docs/research/preferences.md), or leave the file out and try %s", l.Name, file, suitableWorld(l))
	}
	return fmt.Errorf("%s cannot learn from %s, because it takes its examples from a world and not from data.path: leave the file out and try %s; "+
		"a file of recorded moves belongs in world.stored", l.Name, file, suitableWorld(l))
}

// suitableWorld returns the assignments that give an objective a world with its columns.
func suitableWorld(l *objective.Loss) string {
	try := "world.name=" + l.Policy.World
	for _, set := range l.Policy.Settings {
		if strings.HasPrefix(set, "world.hyper.") {
			try += " " + set
		}
	}
	return try
}

func ownOf(l *objective.Loss, s objective.Shape) []layout.Tensor {
	if l.Policy.Own == nil {
		return nil
	}
	return l.Policy.Own(l.Hyper(), s)
}

// Loss returns the objective that the source makes batches for.
func (s *Source) Loss() *objective.Loss { return s.loss }

// Own returns the objective's own tensors.
func (s *Source) Own() []layout.Tensor { return slices.Clone(s.own) }

// Outputs returns the number of outputs that the model must produce per input.
func (s *Source) Outputs() int {
	if f := s.loss.Policy.Outputs; f != nil {
		return f(s.loss.Hyper(), s.Spec().Shape)
	}
	return s.Spec().Outputs
}

// StateLen returns the length of a rank's [State].
func (s *Source) StateLen() int { return header + len(s.kept)*size(s.columns, s.Spec().Units) }

// view returns the rollouts of a state, the newest first. They last until the next call.
func (s *Source) view(state State) []Rollout {
	units := s.Spec().Units
	kept, n := s.kept[:state.count(countKept)], size(s.columns, units)
	for i := range kept {
		kept[i].over(state[header+i*n:], s.columns, units)
	}
	return kept
}

// Advance samples a rank's next rollout, and returns a new state that holds it together with the rollouts kept from
// before. It sets at.Key itself.
func (s *Source) Advance(before State, m *Models, at Moment) (State, error) {
	state := make(State, s.StateLen())
	if before != nil {
		n := copy(state, before[:header+size(s.columns, s.Spec().Units)])
		copy(state[n:], before[header:])
	}
	state.setCount(countNumber, at.Number)
	state.setCount(countVersion, at.Version)
	state.setCount(countKept, min(state.count(countKept)+1, uint64(len(s.kept))))
	at.Key = s.key.With(uint64(at.Rank)).With(at.Number)
	r := &s.view(state)[0]
	if err := s.Sample(r, m, at); err != nil {
		return state, fmt.Errorf("world %s: rank %d: %w", s.config.Name, at.Rank, err)
	}
	if s.loss.Policy.Prepare != nil {
		s.prepare(r, m, at)
	}
	return state, nil
}

// prepare stores what the objective computes once for a rollout.
func (s *Source) prepare(r *Rollout, m *Models, at Moment) {
	s.x = s.Inputs(s.x[:0], r)
	s.loss.Begin(nil)
	s.loss.At(objective.Moment{Job: s.key, Own: at.Key.WithString("prepare"), Epoch: at.Number})
	b := s.loss.Batch()
	putModel(b, "", m.Now, s.x, s.own)
	s.put(r, m)
	s.loss.Policy.Prepare(b)
	for _, name := range s.loss.Policy.Prepared {
		narrow(r.Column(name), b.Get(name).Data())
	}
	for _, name := range earlierPrepared {
		if name = objective.Earlier + name; r.Has(name) {
			narrow(r.Column(name), b.Get(name).Data())
		}
	}
}

// Draw selects batch number i, of n units, from a rank's rollout and makes it the current batch. It returns the inputs
// to run the model on. Each pass over the rollout is shuffled differently, and a replay buffer is sampled with
// replacement.
func (s *Source) Draw(state State, rank, i, n int) []float32 {
	kept, units := s.view(state), s.Spec().Units
	epoch, lo := i*n/units, i*n%units
	key := s.key.WithString("order").With(uint64(rank)).With(state.count(countNumber)).With(uint64(epoch))
	if len(kept) > 1 {
		s.order, s.orderKey = slices.Grow(s.order[:0], units)[:units], 0
		for at := lo; at < lo+n; at++ {
			s.order[at] = key.IntN(uint64(at), len(kept)*units)
		}
	} else if key != s.orderKey {
		s.order, s.orderKey = slices.Grow(s.order[:0], units)[:units], key
		key.Perm(s.order)
	}
	if s.batch == nil || s.batch.Units != n {
		s.batch, s.age = NewRollout(s.columns, n), make([]float64, n)
	}
	s.batch.share(&kept[0])
	for to, at := range s.order[lo : lo+n] {
		s.batch.copyUnit(to, &kept[at/units], at%units)
		s.age[to] = float64(at / units)
	}
	s.x = s.Inputs(s.x[:0], s.batch)
	return s.x
}

// Complete adds the columns of the current batch to the objective's batch, which must already hold the model's outputs
// and the objective's own tensors.
func (s *Source) Complete(m *Models) {
	s.loss.Column("age", len(s.age), 1, s.age)
	s.put(s.batch, m)
}

func (s *Source) put(r *Rollout, m *Models) {
	b := s.loss.Batch()
	for i := range r.columns {
		b.Put(r.columns[i].Name, Matrix(b.Tape(), r.columns[i].Cols, r.data[i]))
	}
	if l := s.loss; l.Policy.Target && (l.Shadow == nil || !l.Shadow(l.Hyper()).IsZero()) {
		putModel(b, objective.Target, m.Reference, s.x, s.own)
	}
	s.Derive(b, r, m)
}

// putModel gives b a model's scores of x and its own tensors, under names with a prefix.
func putModel(b *objective.Batch, prefix string, m Model, x []float32, own []layout.Tensor) {
	scores := m.Scores(x)
	b.Put(prefix+objective.Scores, Matrix(b.Tape(), len(scores)*b.Shape.Inputs/len(x), scores))
	w := m.Own()
	for i := range own {
		t := &own[i]
		b.Put(prefix+t.Name, Matrix(b.Tape(), t.Len/t.Shape[0], w[:t.Len]))
		w = w[t.Len:]
	}
}

// Measure evaluates the current policy, m.Now, and returns the value of each of the environment's measures.
func (s *Source) Measure(m *Models) []measure.Value {
	var all []measure.Value
	for i, x := range s.Evaluate(m) {
		all = append(all, s.Spec().Measures[i].Of(x))
	}
	return all
}

// Matrix copies x onto the tape t as a row-major matrix with cols columns.
func Matrix(t *tape.Tape, cols int, x []float32) tape.Value {
	v := t.Full(len(x)/cols, cols, 0)
	widen(v.Data(), x)
	return v
}

func widen(to []float64, x []float32) {
	for i := range to {
		to[i] = float64(x[i])
	}
}

func narrow(to []float32, x []float64) {
	for i, v := range x {
		to[i] = float32(v)
	}
}

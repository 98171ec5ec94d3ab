package worker

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"tributary/client"
	"tributary/comm/wire"
	"tributary/dataset"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/train"
	"tributary/world"
)

// worldSet stands for the data of a job with a world: it has their shape and no examples.
func worldSet(s *job.Spec) (*dataset.Set, error) {
	source, err := s.NewSource()
	if err != nil {
		return nil, err
	}
	shape := dataset.Examples{Name: s.World.Name, Dim: source.Spec().Inputs, Classes: source.Outputs()}
	return &dataset.Set{Train: &shape, Test: &dataset.Examples{}, Summary: &dataset.Summary{}}, nil
}

// worldTask is [TaskOn] for a job with a world.
func worldTask(s *job.Spec) (*Task, error) {
	t, _, err := shapeTask(s)
	if err != nil {
		return nil, err
	}
	if s.IsFederated() { // every client has the units of a rollout
		t.Parts = slices.Repeat([][]int{make([]int, t.World.Units)}, s.Federated.Clients)
	}
	if s.World.Stored == "" {
		return t, nil
	}
	source, err := s.NewSource()
	if err != nil {
		return nil, err
	}
	file, err := dataset.ReadAsCSV(s.World.Stored)
	if err != nil {
		return nil, fmt.Errorf("world.stored: %w", err)
	}
	if t.stored, err = source.ReadMoves(file); err != nil {
		return nil, fmt.Errorf("world.stored: %s: %w", s.World.Stored, err)
	}
	t.Digest, t.Train.N = fmt.Sprintf("%x", sha256.Sum256(file)), len(t.stored)
	return t, nil
}

// shapeTask is the part of worldTask that reads no file, with the layout of the model.
func shapeTask(s *job.Spec) (*Task, *layout.Layout, error) {
	set, err := worldSet(s)
	if err != nil {
		return nil, nil, err
	}
	t := &Task{Spec: s, Set: set, model: modelSpec(&s.Model)}
	m, c, err := t.newModel(nil)
	if err != nil {
		return nil, nil, err
	}
	l, err := layout.New(m.Tensors(), 0)
	t.World = c.rollouts.Spec()
	t.initial = sync.OnceValues(func() ([]float32, error) {
		given, unread := fromFile(s, l)
		w, err := t.first(l, given)
		return w, errors.Join(unread, err)
	})
	return t, l, err
}

// policy is the model at some parameters, as a world sees it.
type policy struct {
	layers          train.Model // without the objective's tensors
	inputs, outputs int
	own             int // where those begin
	params, scores  []float32
	initial         func() []float32 // stands in for params that are nil
}

func (p *policy) parameters() []float32 {
	if p.params == nil {
		return p.initial()
	}
	return p.params
}

// Scores implements [world.Model].
func (p *policy) Scores(x []float32) []float32 {
	n := len(x) / p.inputs
	p.scores = slices.Grow(p.scores[:0], n*p.outputs)[:n*p.outputs]
	p.layers.Scores(p.parameters()[:p.own], x, n, p.scores)
	return p.scores
}

// Own implements [world.Model].
func (p *policy) Own() []float32 { return p.parameters()[p.own:] }

// steady is a policy that seldom moves. It does not score the same rows twice in succession.
type steady struct {
	policy
	x, at []float32 // rows and parameters that scores are of
}

// Scores implements [world.Model].
func (s *steady) Scores(x []float32) []float32 {
	same := func(a, b []float32) bool { return bytes.Equal(wire.Bytes32(a), wire.Bytes32(b)) }
	if w := s.parameters()[:s.own]; !same(s.x, x) || !same(s.at, w) {
		s.x, s.at = append(s.x[:0], x...), append(s.at[:0], w...)
		s.policy.Scores(x)
	}
	return s.scores
}

// rollouts are the source of batches in a job with a world.
type rollouts struct {
	*world.Source
	now, start policy
	reference  steady
	models     world.Models
	stays      bool  // the shadow is the start
	err        error // why a rollout could not be sampled
}

func (t *Task) newRollouts() (*rollouts, error) {
	source, err := t.Spec.NewSource()
	if err != nil {
		return nil, err
	}
	layers, err := train.NewModel(t.model, train.Shape(t.Train.Shape()))
	if err != nil {
		return nil, err
	}
	p := policy{layers: layers, inputs: t.Train.Dim, outputs: t.Train.Classes}
	for _, tensor := range layers.Tensors() {
		p.own += tensor.Len
	}
	if t.stored != nil {
		source.Store(t.stored)
	}
	r := &rollouts{Source: source, stays: t.Spec.Shadow() == optim.ShadowSpec{Reference: true}}
	p.initial = func() []float32 { // late, because most worlds never ask, and model.init may be elsewhere
		w, err := t.initial()
		r.err = cmp.Or(r.err, err)
		return w
	}
	r.now, r.start, r.reference.policy = p, p, p
	r.models = world.Models{Now: &r.now, Start: &r.start, Reference: &r.reference}
	return r, nil
}

// at returns the models at params. Without a shadow the reference is the start.
func (r *rollouts) at(params, shadow []float32) *world.Models {
	if r.now.params, r.reference.params = params, shadow; r.stays && shadow != nil {
		r.start.params = shadow
	}
	return &r.models
}

// advance returns a state that holds the rollout of a moment: the given one if it does.
func (r *rollouts) advance(state world.State, params, shadow []float32, at world.Moment) world.State {
	models := r.at(params, shadow)
	if state.Holds(at.Number) {
		return state
	}
	state, err := r.Advance(state, models, at)
	r.err = cmp.Or(r.err, err)
	return state
}

// worldCriterion is the job's objective over the columns of its world.
func (t *Task) worldCriterion() (*criterion, error) {
	r, err := t.newRollouts()
	if err != nil {
		return nil, err
	}
	l := r.Loss()
	c := &criterion{loss: l, classes: r.Outputs(), by: []string{objective.Scores}, copies: []int{1}, forms: 1, rollouts: r, tensors: r.Own()}
	c.name()
	return c, nil
}

// rollouts is nil in a job with data.
func (b *batch) rollouts() *rollouts {
	if b.criterion == nil {
		return nil
	}
	return b.criterion.rollouts
}

// Err says why the last batch could not be sampled; what was computed of it is void.
func (b *batch) Err() error {
	if r := b.rollouts(); r != nil {
		return r.err
	}
	return nil
}

// sample makes batch number at.Reuse of a rollout, of n units, the current one.
func (b *batch) sample(state world.State, whose, n int, at objective.Moment) {
	x := b.rollouts().Draw(state, whose, at.Reuse, n)
	b.room(len(x) / b.task.Train.Dim)
	copy(b.x, x)
	b.criterion.loss.At(at)
}

// roll makes a rank's next batch the current one, from a new rollout if one is due.
func (c *calculator) roll(work *client.Work, rank int) {
	r, s := c.rollouts(), c.task.Spec
	lasts := uint64(s.World.Epochs * r.Spec().Units / s.Batch) // updates
	number, reuse := (work.Update-1)/lasts, (work.Update-1)%lasts
	c.states[rank] = r.advance(c.states[rank], work.Params, c.shadow, world.Moment{Rank: rank, Number: number, Version: work.Version})
	at := c.moment(number, uint64(rank), work.Update)
	at.Reuse, at.Last, at.Progress = int(reuse), reuse == lasts-1, float64(number*lasts)/float64(s.Steps)
	c.sample(c.states[rank], rank, s.Batch, at)
}

// failure says why what was computed last is void.
func (c *calculator) failure() error {
	if c.rounds != nil {
		return c.rounds.clients.Err()
	}
	return c.Err()
}

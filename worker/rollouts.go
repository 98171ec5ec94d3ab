package worker

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"tributary/comm/wire"
	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/world"
)

// worldSet returns a placeholder data set for a job with an environment. It has the input and output sizes, and no
// examples.
func worldSet(s *job.Spec) (*dataset.Set, error) {
	source, err := s.NewSource()
	if err != nil {
		return nil, err
	}
	shape := dataset.Examples{Name: s.World.Name, Dim: source.Spec().Inputs, Classes: source.Outputs()}
	return &dataset.Set{Train: &shape, Test: &dataset.Examples{}, Summary: &dataset.Summary{}}, nil
}

// worldTask creates the task of a job with an environment, and reads the stored transitions if the job names a file.
func worldTask(s *job.Spec) (*Task, error) {
	s, err := WithStoredShape(s)
	if err != nil {
		return nil, err
	}
	t, _, err := shapeTask(s)
	if err != nil {
		return nil, err
	}
	if clients := s.Federated.Clients; clients > 0 { // every client has the units of a rollout
		t.Parts = slices.Repeat([][]int{make([]int, t.World.Units)}, clients)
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

// shapeTask creates the task of a job with an environment without reading any file. It also returns the model's layout.
func shapeTask(s *job.Spec) (*Task, *layout.Layout, error) {
	set, err := worldSet(s)
	if err != nil {
		return nil, nil, err
	}
	t := &Task{Spec: s, Set: set, model: modelSpec(&s.Model)}
	t.newLoss = (*Task).rolloutLossAdapter
	m, c, err := t.newModel(nil)
	if err != nil {
		return nil, nil, err
	}
	l, err := layout.New(m.Tensors(), 0)
	t.World = c.rollouts.Spec()
	t.initial = sync.OnceValues(func() ([]float32, error) {
		given, unread := fromFile(s, l, nil)
		w, err := t.completeInitial(l, given)
		return w, errors.Join(unread, err)
	})
	return t, l, err
}

// policy presents the model with one set of parameters to an environment, as a [world.Model].
type policy struct {
	layers          train.Model // layers is the model without the objective's tensors.
	inputs, outputs int
	own             int // own is the offset of the objective's tensors in params.
	params, scores  []float32
	initial         func() []float32 // initial supplies the parameters while params is nil.
}

func (p *policy) parameters() []float32 {
	if p.params == nil {
		return p.initial()
	}
	return p.params
}

// Scores returns the policy's outputs for the inputs x. The next call overwrites the result.
func (p *policy) Scores(x []float32) []float32 {
	n := len(x) / p.inputs
	p.scores = slices.Grow(p.scores[:0], n*p.outputs)[:n*p.outputs]
	p.layers.Scores(p.parameters()[:p.own], x, n, p.scores)
	return p.scores
}

// Own returns the parameters that belong to the loss, which follow those of the layers.
func (p *policy) Own() []float32 { return p.parameters()[p.own:] }

// steady is a policy whose parameters seldom change. It reuses its last scores if the inputs and parameters are the
// same.
type steady struct {
	policy
	x, at []float32 // x and at are the inputs and parameters of the cached scores.
}

// Scores returns the policy's outputs for the inputs x, reusing the last result if neither x nor the layers' parameters
// have changed.
func (s *steady) Scores(x []float32) []float32 {
	same := func(a, b []float32) bool { return bytes.Equal(wire.Bytes32(a), wire.Bytes32(b)) }
	if w := s.parameters()[:s.own]; !same(s.x, x) || !same(s.at, w) {
		s.x, s.at = append(s.x[:0], x...), append(s.at[:0], w...)
		s.policy.Scores(x)
	}
	return s.scores
}

// rollouts samples the batches of a job with an environment, using the current, initial and reference policies.
type rollouts struct {
	*world.Source
	now, start policy
	reference  steady
	models     world.Models
	stays      bool  // stays is true if the shadow always equals the initial parameters.
	err        error // err is the first error that occurred while sampling.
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
	p.initial = func() []float32 { // Load lazily: most environments never ask, and model.init may be on another machine.
		w, err := t.initial()
		r.err = cmp.Or(r.err, err)
		return w
	}
	r.now, r.start, r.reference.policy = p, p, p
	r.models = world.Models{Now: &r.now, Start: &r.start, Reference: &r.reference}
	return r, nil
}

// at sets the current policy to params and the reference policy to shadow, and returns the policies. If shadow is nil,
// the reference has the initial parameters.
func (r *rollouts) at(params, shadow []float32) *world.Models {
	if r.now.params, r.reference.params = params, shadow; r.stays && shadow != nil {
		r.start.params = shadow
	}
	return &r.models
}

// advance returns a state that holds rollout at.Number. It returns the given state if that holds it already, and
// otherwise samples the rollout with params.
func (r *rollouts) advance(state world.State, params, shadow []float32, at world.Moment) world.State {
	models := r.at(params, shadow)
	if state.Holds(at.Number) {
		return state
	}
	state, err := r.Advance(state, models, at)
	r.err = cmp.Or(r.err, err)
	return state
}

// rolloutLossAdapter creates the loss for the job's objective, with columns that come from rollouts of its environment.
func (t *Task) rolloutLossAdapter() (*lossAdapter, error) {
	r, err := t.newRollouts()
	if err != nil {
		return nil, err
	}
	l := r.Loss()
	c := &lossAdapter{loss: l, classes: r.Outputs(), by: []string{objective.Scores}, copies: []int{1}, forms: 1, rollouts: r, tensors: r.Own()}
	c.name()
	return c, nil
}

// rollouts returns the batch's rollout sampler, or nil if the job trains on a data set.
func (b *batch) rollouts() *rollouts {
	if b.lossAdapter == nil {
		return nil
	}
	return b.lossAdapter.rollouts
}

// Err returns the error that occurred while sampling from the environment, if any. Results computed since then are
// invalid.
func (b *batch) Err() error {
	if r := b.rollouts(); r != nil {
		return r.err
	}
	return nil
}

// sample loads batch number at.Reuse of the rollout in state. The batch has n units and belongs to the rank or client
// whose.
func (b *batch) sample(state world.State, whose, n int, at objective.Moment) {
	x := b.rollouts().Draw(state, whose, at.Reuse, n)
	b.room(len(x) / b.task.Train.Dim)
	copy(b.x, x)
	b.lossAdapter.loss.At(at)
}

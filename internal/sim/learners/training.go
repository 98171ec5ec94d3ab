package learners

import (
	"fmt"
	"math"
	"slices"
	"time"

	"tributary/internal/base/vec"
	"tributary/job/plan"
	"tributary/optim"
)

// Gradient overwrites g with the gradient of a learner's batch at the parameters x, and returns the batch's loss.
type Gradient func(x []float32, learner int, step uint64, g []float32) (loss float64)

// Training trains a model during a simulation. Learners use AdamW without weight decay, and keep its moments across
// failures. A nil Training does nothing.
type Training struct {
	*Outer
	gradient Gradient
	passed   func(pass uint64, loss float64, at time.Duration) error
	learners []*trained
	g        []float32

	loss, steps float64 // the total loss and the number of inner steps since the last call of the field passed
}

type trained struct {
	*Replica
	m, v  []float32
	steps uint64
}

// NewTraining returns a Training that starts from the parameters in the argument first. A pass is a series of rounds
// that commits each fragment once. After each pass, the callback passed gets the mean loss of the pass's inner steps.
func NewTraining(p *plan.Pipeline, first []float32, gradient Gradient, passed func(pass uint64, loss float64, at time.Duration) error) (*Training, error) {
	outer, err := NewOuter(p, first)
	if err != nil {
		return nil, err
	}
	t := &Training{Outer: outer, gradient: gradient, passed: passed, g: make([]float32, len(first))}
	for range p.Spec.Learners.Count {
		t.learners = append(t.learners, &trained{Replica: NewReplica(&p.Terms), m: make([]float32, len(first)), v: make([]float32, len(first))})
	}
	return t, nil
}

func (t *Training) join(i int) {
	if t == nil {
		return
	}
	for q := range t.fragments {
		t.learners[i].Load(q, t.Shared)
	}
}

func (t *Training) step(i int) {
	if t == nil {
		return
	}
	const b1, b2 = 0.9, 0.999
	l := t.learners[i]
	l.steps++
	t.loss, t.steps = t.loss+t.gradient(l.X, i, l.steps, t.g), t.steps+1
	c := vec.AdamCoef[float32]{B1: b1, A1: 1 - b1, B2: b2, A2: 1 - b2, Eps: 1e-8,
		Step: float32(t.pipe.Spec.Learners.LR / (1 - optim.Pow(b1, float64(l.steps)))), Root: float32(1 / math.Sqrt(1-optim.Pow(b2, float64(l.steps))))}
	for _, tensor := range t.pipe.Layout.Tensors {
		switch lo, hi := tensor.Offset, tensor.Offset+tensor.Len; {
		case !tensor.Buffer:
			vec.Adam(l.X[lo:hi], l.X[lo:hi], t.g[lo:hi], l.m[lo:hi], l.v[lo:hi], &c)
		case !tensor.Merge.Fixed():
			copy(l.X[lo:hi], t.g[lo:hi])
		}
	}
}

func (t *Training) merge(i, fragment int) {
	if t != nil {
		t.learners[i].Merge(fragment, t.Shared)
	}
}

func (t *Training) send(i int, round uint64) []float32 {
	if t == nil {
		return nil
	}
	return t.learners[i].Send(round, uint64(i), t.Shared)
}

func (t *Training) commit(round uint64, updates []Update, at time.Duration) error {
	if t == nil {
		return nil
	}
	if slices.ContainsFunc(updates, func(u Update) bool { return u.Grad == nil }) {
		return fmt.Errorf("round %d: an update is not finite: lower learners.lr or optimizer.hyper.lr", round+1)
	}
	if err := t.Commit(round, updates); err != nil || (round+1)%t.pipe.Phases != 0 {
		return err
	}
	loss := t.loss / max(t.steps, 1)
	t.loss, t.steps = 0, 0
	return t.passed((round+1)/t.pipe.Phases, loss, at)
}

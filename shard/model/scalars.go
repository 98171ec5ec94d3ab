package model

import (
	"tributary/aggregate"
	"tributary/optim"
)

// Step are the scalars of one step: computed once, logged, and the same on every shard.
type Step struct {
	T     uint64         // index of the step; K.T is its update
	Agg   aggregate.Step // whose contributions there are, and what they weigh
	K     optim.Step
	ready bool
	lead  int // number of the role that contributions are weighed by

	unusedBits []byte // see [Directives]
}

// Scalars are those of step t; nil before [Model.Begin].
func (m *Model) Scalars(t uint64) *Step {
	if sc := &m.steps[t%uint64(len(m.steps))]; sc.ready && sc.T == t {
		return sc
	}
	return nil
}

// Begin readies the scalars of step t, a phase of update n, and fills them if every shard can
// do so by itself. Where the aggregation is solved in one place, [Model.Solved] does.
func (m *Model) Begin(t, n uint64, contributions []aggregate.Meta) (*Step, error) {
	return m.BeginWith(t, n, contributions, Directives{})
}

// BeginWith is [Model.Begin] for a step about which the ranks gave directives. It copies them.
func (m *Model) BeginWith(t, n uint64, contributions []aggregate.Meta, d Directives) (*Step, error) {
	sc, before := &m.steps[t%uint64(len(m.steps))], &m.steps[(t+uint64(len(m.steps))-1)%uint64(len(m.steps))]
	model := m.model
	if before != sc && before.ready && before.T+1 == t {
		model = before.K.Next
	}
	sc.T, sc.ready = t, true
	k, phase := &sc.K, m.PhaseOf(t)
	k.T, k.Phase, k.LR = m.cfg.Before+n, phase, m.cfg.LR(n)
	k.Rates, sc.unusedBits = append(k.Rates[:0], d.Rates...), append(sc.unusedBits[:0], d.Unused...)
	if len(d.Rates) > 0 {
		k.LR = d.Rates[0]
	}
	k.Model = append(k.Model[:0], model...)
	k.Next = append(k.Next[:0], model...)
	sc.lead = m.Lead(t)
	push := (n-1)*uint64(len(m.spec.Phases)) + uint64(phase) + 1 // every push is a step to the aggregation
	sc.Agg.Layout = m.lay
	sc.Agg.Begin(m.agg.spec, m.cfg.Seed, push, contributions, m.agg.state)
	if m.agg.spec.Streams() {
		err := m.Solve(sc)
		m.Solved(sc)
		return sc, err
	}
	return sc, nil
}

// Solve finds what the contributions weigh.
func (m *Model) Solve(sc *Step) error { return aggregate.Solve(m.cfg.Agg, &sc.Agg) }

// Solved fills what follows from the weights of the contributions.
func (m *Model) Solved(sc *Step) {
	k := &sc.K
	k.Loss, k.Examples = sc.Agg.Loss()
	k.Share = float64(sc.Agg.M) / float64(m.cfg.Most)
	k.Coef = k.Coef[:0]
	k.Reduced = nil
	if m.cfg.Sums {
		k.Reduced = make([][][]float64, len(m.passes(sc.T)))
	}
	m.prepare(0, sc)
}

// prepare lets the rule compute the scalars of a pass.
func (m *Model) prepare(pass int, sc *Step) {
	m.cfg.Rule.Prepare(pass, &sc.K)
	if sc.Agg.Idle {
		copy(sc.K.Next, sc.K.Model)
	}
}

func (m *Model) passes(t uint64) []optim.Pass { return m.spec.Phases[m.PhaseOf(t)].Passes }

// Keep makes the scalars of a step that was taken those that the next one follows, where
// steps do not follow each other by number.
func (m *Model) Keep(sc *Step) {
	m.model = append(m.model[:0], sc.K.Next...)
	m.rounded.forget() // the only version has changed in place
}

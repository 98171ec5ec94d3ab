package model

import (
	"tributary/internal/core/aggregate"
	"tributary/optim"
)

// Step holds the scalars of one step, such as the learning rate and the aggregation weights. They are computed once,
// logged, and identical on every shard.
type Step struct {
	T     uint64         // index of the step; K.T is its update
	Agg   aggregate.Step // the contributing ranks and their weights
	K     optim.Step
	ready bool
	lead  int // index of the role from which the weights are computed

	preaggregated bool              // The passes read the results of [Model.Preaggregate].
	unusedBits    []byte            // see [Directives]
	clamps        map[int]interval  // by tensor; see [optim.OverrideLow]
	bundles       aggregate.Bundles // the weights in a job with bundles
}

// Scalars returns the scalars of step t, or nil if [Model.Begin] has not prepared them.
func (m *Model) Scalars(t uint64) *Step {
	if sc := &m.steps[t%uint64(len(m.steps))]; sc.ready && sc.T == t {
		return sc
	}
	return nil
}

// Begin prepares and returns the scalars of step t, which is a phase of update n, from the metadata of its
// contributions. If one shard must solve the aggregation for all, the scalars are incomplete until [Model.Solved] is
// called.
func (m *Model) Begin(t, n uint64, contributions []aggregate.Meta) (*Step, error) {
	return m.BeginWith(t, n, contributions, Directives{})
}

// BeginWith is like [Model.Begin], but also applies the directives d, which it copies.
func (m *Model) BeginWith(t, n uint64, contributions []aggregate.Meta, d Directives) (*Step, error) {
	sc, before := &m.steps[t%uint64(len(m.steps))], &m.steps[(t+uint64(len(m.steps))-1)%uint64(len(m.steps))]
	model := m.restoredState(t)
	if before != sc && before.ready && before.T+1 == t {
		model = before.K.Next
	}
	if m.agg.spec.Private { // A client must not affect the step other than by its clipped update.
		d = Directives{}
		sc.Agg.Secret = m.cfg.Secret.ForTimeline(m.timeline)
	}
	sc.T, sc.ready = t, true
	sc.preaggregated = m.cfg.Preaggregate
	k, phase := &sc.K, m.PhaseOf(t)
	k.T, k.Phase, k.LR = m.cfg.Before+n, phase, m.cfg.LR(n)
	k.Rates, sc.unusedBits = append(k.Rates[:0], d.Rates...), append(sc.unusedBits[:0], d.Unused...)
	sc.setOverrides(d.Overrides)
	if len(d.Rates) > 0 {
		k.LR = d.Rates[0]
	}
	k.Model = append(k.Model[:0], model...)
	k.Next = append(k.Next[:0], model...)
	sc.lead = m.Lead(t)
	push := (n-1)*uint64(len(m.spec.Phases)) + uint64(phase) + 1 // the aggregation counts every phase as a step
	sc.Agg.Layout = m.lay
	sc.Agg.Begin(m.agg.spec, m.cfg.Seed, push, contributions, m.agg.state)
	if m.cfg.Bundle > 1 {
		sc.bundles.WeighInParts(m.agg.spec.By, m.cfg.Bundle, m.cfg.BundleParts, contributions)
	}
	if m.agg.spec.Streams() {
		err := m.Solve(sc)
		m.Solved(sc)
		return sc, err
	}
	return sc, nil
}

// Solve runs the aggregation rule to compute the weight of each contribution in sc.
func (m *Model) Solve(sc *Step) error { return aggregate.Solve(m.cfg.Agg, &sc.Agg) }

// Solved completes the scalars in sc once the aggregation weights are known: the loss, the number of examples and the
// update rule's coefficients.
func (m *Model) Solved(sc *Step) {
	k := &sc.K
	k.Loss, k.Examples = sc.Agg.Loss()
	k.Share = sc.Agg.Share(m.cfg.Most)
	k.Coef = k.Coef[:0]
	k.Reduced = nil
	if m.cfg.Sums {
		k.Reduced = make([][][]float64, len(m.passes(sc.T)))
	}
	m.prepare(0, sc)
}

// prepare lets the update rule compute its scalars for a pass. In a step without contributions, the rule's model-wide
// state stays unchanged.
func (m *Model) prepare(pass int, sc *Step) {
	m.cfg.Rule.Prepare(pass, &sc.K)
	if sc.Agg.Idle {
		copy(sc.K.Next, sc.K.Model)
	}
}

func (m *Model) passes(t uint64) []optim.Pass { return m.spec.Phases[m.PhaseOf(t)].Passes }

// Keep stores the model-wide optimizer state that step sc produced as the input of the next step. Asynchronous jobs
// need it, because their steps are not numbered consecutively.
func (m *Model) Keep(sc *Step) {
	m.model = append(m.model[:0], sc.K.Next...)
	m.rounded.forget() // the only version has changed in place
}

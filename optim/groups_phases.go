package optim

import (
	"fmt"
	"slices"
)

// inPhases is [Groups] for a rule of several phases, of which groups may change rates, sets and
// other hyper-parameters, but not the phases.
func inPhases[T Float](rules []GroupRule[T]) (Rule[T], error) {
	first := rules[0].Rule.Spec()
	if r, ok := rules[0].Rule.(*sam[T]); ok {
		return r.over(rules)
	}
	if !first.Game || slices.ContainsFunc(rules, func(g GroupRule[T]) bool {
		return !g.Rule.Spec().Game || len(g.Rule.Spec().Phases) != len(first.Phases)
	}) {
		return nil, errPhases(first)
	}
	r := &phased[T]{}
	var phases []Phase
	for phase := range first.Phases {
		parts := slices.Clone(rules)
		for i := range parts {
			one := &onePhase[T]{parts[i].Rule, *parts[i].Rule.Spec(), phase}
			one.spec.Phases, parts[i].Rule = one.spec.Phases[phase:phase+1], one
		}
		all, err := Groups(parts)
		if err != nil {
			return nil, err
		}
		r.spec, r.phases, phases = *all.Spec(), append(r.phases, all), append(phases, all.Spec().Phases[0])
	}
	r.spec.Phases = phases
	return r, nil
}

func errPhases(s *Spec) error {
	return fmt.Errorf("%w: %s pushes %d times per update, which no group can do alone: want the same optimizer and pushes for all groups", ErrGroups, s.Name, len(s.Phases))
}

// phased has a composition of groups for each phase.
type phased[T Float] struct {
	spec   Spec
	phases []Rule[T]
}

// Spec returns the description of the update rule.
func (r *phased[T]) Spec() *Spec { return &r.spec }

// Prepare runs Prepare of the current phase's rule.
func (r *phased[T]) Prepare(pass int, k *Step) { r.phases[k.Phase].Prepare(pass, k) }

// PrepareTensor runs PrepareTensor of the current phase's rule, if it has one.
func (r *phased[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	PrepareTensor(r.phases[k.Phase], pass, k, ts)
}

// Apply runs Apply of the current phase's rule.
func (r *phased[T]) Apply(pass int, k *Step, s *Span[T]) { r.phases[k.Phase].Apply(pass, k, s) }

// onePhase shows a phase of a rule as a rule.
type onePhase[T Float] struct {
	Rule[T]
	spec  Spec
	phase int
}

// Spec returns the description of the update rule.
func (r *onePhase[T]) Spec() *Spec { return &r.spec }

// Prepare implements [Rule]. k is the group's own.
func (r *onePhase[T]) Prepare(pass int, k *Step) {
	k.Phase = r.phase
	r.Rule.Prepare(pass, k)
}

// PrepareTensor runs the wrapped rule's PrepareTensor, if it has one.
func (r *onePhase[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	PrepareTensor(r.Rule, pass, k, ts)
}

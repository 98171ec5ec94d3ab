package optim

import (
	"fmt"

	"tributary/internal/base/vec"
)

// ShadowSpec configures a shadow: a second copy of the parameters that follows them. It holds either averaged weights,
// which are evaluated, served and exported in place of the parameters, or a reference or target model, which workers
// receive together with the parameters. The zero value means no shadow.
type ShadowSpec struct {
	Rate  float64 `json:"rate" yaml:"rate"`                       // share of the difference that it moves by: 1 copies
	Every uint64  `json:"every,omitempty" yaml:"every,omitempty"` // updates between two moves; 0: 1
	// Reference sends the shadow to workers ([Spec.Beside]), while the parameters are evaluated. With rate 0, the
	// shadow keeps the initial parameters.
	Reference bool `json:"reference,omitempty" yaml:"reference,omitempty"`
	// Extrapolate advances the parameters before each shadow update, by this fraction of their change since the
	// previous shadow update.
	Extrapolate float64 `json:"extrapolate,omitempty" yaml:"extrapolate,omitempty"`
}

// IsZero reports whether there is no shadow.
func (c ShadowSpec) IsZero() bool { return c == ShadowSpec{} }

// Shadowing describes which slot holds a rule's shadow (a trailing copy of the parameters) and how often it is updated.
// Versions count the phases of updates, as the protocol's steps do.
type Shadowing struct {
	Slot   int    // in [Spec.Slots]
	Period uint64 // versions between two moves; 0: it never moves
	offset uint64 // versions before the job's first
}

// Since returns the last version up to v at which the shadow was updated. If s is nil, it returns v, because other
// slots change in every step.
func (s *Shadowing) Since(v uint64) uint64 {
	switch {
	case s == nil:
		return v
	case s.Period == 0:
		return 0
	}
	return v - min(v, (v+s.offset)%s.Period)
}

// Moves reports whether the rule has a shadow that is updated in the step that produces version v.
func (s *Shadowing) Moves(v uint64) bool { return s != nil && s.Since(v) == v }

// Shadow wraps rule with a slot s that follows the parameters w. After every c.Every updates it computes:
//
//	w, h ← w + extrapolate·(w − h), w
//	s ← (1 − rate)·s + rate·w
//
// The slot h exists only with extrapolation. Rules never see buffers, so the caller copies them at each shadow update.
// Shadow wraps the complete rule, including its groups and clipping. Apply does not allocate.
//
// Polyak and Juditsky, "Acceleration of stochastic approximation by averaging", SIAM Journal on Control and
// Optimization 30, 1992, here with decaying weights. The extrapolation follows He, Yuan and Gu, arXiv:2410.06293.
func Shadow[T Float](rule Rule[T], c ShadowSpec) (Rule[T], error) { return ShadowAfter(rule, c, 0) }

// ShadowAfter is like [Shadow] for a job that continues earlier training, so that [Step.T] starts after the given
// number of updates.
func ShadowAfter[T Float](rule Rule[T], c ShadowSpec, updates uint64) (Rule[T], error) {
	in, stays := rule.Spec(), c == ShadowSpec{Reference: true}
	switch {
	case c.IsZero():
		return rule, nil
	case !stays && !(c.Rate > 0 && c.Rate <= 1):
		return nil, fmt.Errorf("rate: got %v, want above 0, to 1 (1 copies the parameters)", c.Rate)
	case !(c.Extrapolate >= 0 && c.Extrapolate < 1):
		return nil, fmt.Errorf("extrapolate: got %v, want 0 to below 1", c.Extrapolate)
	case in.Eval != "" || in.Beside != "":
		return nil, fmt.Errorf("%s has a point of its own that is evaluated or sent to clients: leave out the shadow, or choose another optimizer", in.Name)
	}
	r := &shadow[T]{Rule: rule, spec: *in, rate: T(c.Rate), beyond: T(c.Extrapolate)}
	if !stays {
		r.every = min(max(1, c.Every), never)
		r.spec.Runs = false // it follows parameters that no run names, too
	}
	if c.Reference {
		r.spec.Beside = "shadow"
	} else {
		r.spec.Eval = "shadow"
	}
	// The last slots: the rule finds its own where they were.
	n, phases := len(in.Slots), uint64(len(in.Phases))
	r.spec.Shadow = &Shadowing{Slot: n, Period: r.every * phases, offset: updates * phases}
	r.spec.Slots = append(in.Slots[:n:n], Slot{Name: "shadow", FromParams: true})
	if r.beyond > 0 {
		r.spec.Slots = append(r.spec.Slots, Slot{Name: "shadow_iterate", FromParams: true})
	}
	return r, nil
}

// never is more updates than any job makes, and few enough to count their phases.
const never = 1 << 56

type shadow[T Float] struct {
	Rule[T]
	spec         Spec
	rate, beyond T
	every        uint64 // 0: it stays
}

// Spec returns the description of the update rule.
func (r *shadow[T]) Spec() *Spec { return &r.spec }

// PrepareTensor runs the wrapped rule's PrepareTensor, if it has one.
func (r *shadow[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	PrepareTensor(r.Rule, pass, k, ts)
}

// Apply runs the wrapped rule and, after the step's last pass, updates the shadow copy of the parameters.
func (r *shadow[T]) Apply(pass int, k *Step, s *Span[T]) {
	r.Rule.Apply(pass, k, s)
	last := len(r.spec.Phases) - 1
	if k.Phase == last && pass == len(r.spec.Phases[last].Passes)-1 {
		r.follow(k, s)
	}
}

// follow moves the shadow towards the new parameters, if that is due in this update.
func (r *shadow[T]) follow(k *Step, s *Span[T]) {
	if r.every == 0 || k.T%r.every != 0 {
		return
	}
	own := s.Slots[r.spec.Shadow.Slot:]
	if r.beyond > 0 {
		for i, w := range s.Out {
			s.Out[i], own[1][i] = w+T(r.beyond*(w-own[1][i])), w
		}
	}
	vec.Axpby(own[0], 1-r.rate, own[0], r.rate, s.Out)
}

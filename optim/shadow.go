package optim

import (
	"fmt"

	"tributary/internal/vec"
)

// ShadowSpec asks for a second copy of the parameters that follows them: averaged weights,
// which are evaluated, served and exported in their place, or a reference or target model,
// which workers get beside them. The zero value is none.
type ShadowSpec struct {
	Rate  float64 `json:"rate" yaml:"rate"`                       // share of the difference that it moves by: 1 copies
	Every uint64  `json:"every,omitempty" yaml:"every,omitempty"` // updates between two moves; 0: 1
	// Reference gives it to workers ([Spec.Beside]), and the parameters are evaluated. With
	// the rate 0 it stays at the first parameters.
	Reference bool `json:"reference,omitempty" yaml:"reference,omitempty"`
	// Extrapolate pushes the parameters on before each move, by this share of their change
	// since the move before.
	Extrapolate float64 `json:"extrapolate,omitempty" yaml:"extrapolate,omitempty"`
}

// IsZero reports whether there is no shadow.
func (c ShadowSpec) IsZero() bool { return c == ShadowSpec{} }

// Shadowing says where a rule keeps its shadow and when that moves. Versions count the
// phases of updates, as the steps of the protocol do.
type Shadowing struct {
	Slot   int    // in [Spec.Slots]
	Period uint64 // versions between two moves; 0: it never moves
	offset uint64 // versions before the job's first
}

// Since returns the first version at which the shadow was what it is at version v. For nil
// it is v: other slots change in every step.
func (s *Shadowing) Since(v uint64) uint64 {
	switch {
	case s == nil:
		return v
	case s.Period == 0:
		return 0
	}
	return v - min(v, (v+s.offset)%s.Period)
}

// Moves reports whether there is a shadow, and it moves in the step that makes version v.
func (s *Shadowing) Moves(v uint64) bool { return s != nil && s.Since(v) == v }

// Shadow returns rule with a slot s that follows the parameters w, after every
// so many updates:
//
//	w, h ← w + extrapolate·(w − h), w
//	s ← (1 − rate)·s + rate·w
//
// The slot h exists only with extrapolation. Buffers, which no rule sees, are copied at
// each move by whatever runs the rule. It wraps the finished rule, with its groups and
// clipping. Apply does not allocate.
//
// Polyak and Juditsky, "Acceleration of stochastic approximation by averaging",
// SIAM Journal on Control and Optimization 30, 1992, with weights that fall; the
// extrapolation is that of He, Yuan and Gu, arXiv:2410.06293.
func Shadow[T Float](rule Rule[T], c ShadowSpec) (Rule[T], error) { return ShadowAfter(rule, c, 0) }

// ShadowAfter is [Shadow] for a job whose [Step.T] counts on from so many updates.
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
		return nil, fmt.Errorf("%s has a point of its own that is evaluated or sent to clients: leave out the shadow, or choose another rule", in.Name)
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

// Spec implements [Rule].
func (r *shadow[T]) Spec() *Spec { return &r.spec }

// PrepareTensor implements [TensorPreparer].
func (r *shadow[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	PrepareTensor(r.Rule, pass, k, ts)
}

// Apply implements [Rule].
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

package optim

import (
	"fmt"
	"slices"

	"tributary/internal/base/vec"
)

// Project wraps rule so that all parameters that it publishes are projected onto the convex set c. It returns rule
// itself if c is zero. A box needs no extra pass. A simplex or a ball adds a pass in which every shard gathers the
// tensors that it holds a part of.
func Project[T Float](rule Rule[T], c Set) (Rule[T], error) {
	if r, ok := rule.(*newton[T]); ok && !c.IsZero() { // which projects in its own norm
		return r.within(c)
	}
	in := rule.Spec()
	switch r, optimist := rule.(*optimistic[T]); {
	case c.IsZero() || in.Within.Kind == c.Kind:
		return rule, nil
	case !in.Within.IsZero():
		return nil, fmt.Errorf("%s keeps parameters in a %s itself: leave out project", in.Name, in.Within.Kind)
	case optimist: // which projects its second sequence, too
		rule = r.within(c)
	case in.Eval != "":
		return nil, fmt.Errorf("%s is evaluated at a point of its own, which would leave the set: want another optimizer, such as sgd or adam", in.Name)
	}
	return keepIn(rule, c), nil
}

func keepIn[T Float](rule Rule[T], c Set) Rule[T] {
	r := &projected[T]{rule: rule, spec: *rule.Spec(), set: c}
	r.spec.Runs, r.spec.Within = false, c
	if c.Kind == softmax {
		r.spec.Within = Set{Kind: Simplex}
	}
	if !c.coupled() {
		return r
	}
	for i := range r.spec.Slots {
		if r.spec.Slots[i].Elements() {
			r.slots++
		}
	}
	r.spec.Phases = slices.Clone(r.spec.Phases)
	for i := range r.spec.Phases {
		passes, scratch := slices.Clone(r.spec.Phases[i].Passes), 0
		for _, p := range passes {
			scratch += p.Scratch
		}
		last := &passes[len(passes)-1]
		last.Scratch, last.Reduce = last.Scratch+r.slots, []Reduction{{Name: "point to project", Op: Gather, Over: Tensor}}
		r.spec.Phases[i].Passes, r.scratch = append(passes, Pass{}), append(r.scratch, scratch)
	}
	return r
}

// projected is a rule with a constraint. For a coupled set the rule's last pass works on copies
// of its slots, so that it can be repeated, and one more pass commits them.
type projected[T Float] struct {
	rule    Rule[T]
	spec    Spec
	set     Set
	slots   int   // with a value per element
	scratch []int // arrays of the rule's own, by phase; the copies follow
}

// Spec returns the description of the update rule.
func (r *projected[T]) Spec() *Spec { return &r.spec }

// last is the inner rule's last pass.
func (r *projected[T]) last(k *Step) int { return len(r.rule.Spec().Phases[k.Phase].Passes) - 1 }

// Prepare runs the wrapped rule's Prepare. In the extra projection pass it repeats that of the rule's last pass.
func (r *projected[T]) Prepare(pass int, k *Step) {
	if pass > r.last(k) {
		copy(k.Next, k.Model)
	}
	r.rule.Prepare(min(pass, r.last(k)), k)
}

// PrepareTensor runs the wrapped rule's PrepareTensor and, in the extra projection pass, projects the gathered tensor
// onto the constraint set.
func (r *projected[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	last := r.last(k)
	if PrepareTensor(r.rule, min(pass, last), k, ts); pass > last {
		r.set.projectGathered(ts, ts.Reduced[last][0])
	}
}

// Apply runs the wrapped rule and projects its result onto the constraint set. It clamps to a box at once; for a set
// that couples elements, it gathers the result and writes the projection to s.Out in an extra pass.
func (r *projected[T]) Apply(pass int, k *Step, s *Span[T]) {
	switch last := r.last(k); {
	case pass < last:
		r.rule.Apply(pass, k, s)
	case !r.set.coupled():
		r.rule.Apply(pass, k, s)
		vec.Clamp(s.Out, s.Out, T(r.set.Low), T(r.set.High))
	case pass == last:
		copies, out := s.Scratch[r.scratch[k.Phase]:][:r.slots], s.Out
		for i, x := range copies {
			copy(x, s.Slots[i])
		}
		exchange(copies, s.Slots)
		s.Out = s.Gathered[0]
		r.rule.Apply(pass, k, s)
		s.Out = out
		exchange(copies, s.Slots)
	default:
		checkLen(len(s.W), len(s.Out))
		if g := s.G[Grad]; g != nil {
			checkLen(len(s.W), len(g))
		}
		for i, x := range s.Scratch[r.scratch[k.Phase]:][:r.slots] {
			if s.Slots[i] != nil {
				checkLen(len(x), len(s.Slots[i]))
				copy(s.Slots[i], x)
			}
		}
		s.fromTensor(s.Out)
	}
}

// exchange swaps the slots that a tensor has with their copies.
func exchange[T Float](copies, slots [][]T) {
	for i := range copies {
		if slots[i] != nil {
			copies[i], slots[i] = slots[i], copies[i]
		}
	}
}

// projectGathered leaves in ts.Coef the projection of a gathered tensor.
func (c Set) projectGathered(ts *TensorState, gathered []float64) {
	ts.Coef = append(ts.Coef[:0], gathered...)
	c.Project(ts.Coef, ts.Info.RowLen())
}

// fromTensor overwrites dst with the span's part of what [Set.projectGathered] left.
func (s *Span[T]) fromTensor(dst []T) {
	for i, x := range s.Tensor.Coef[s.At:][:len(dst)] {
		dst[i] = T(x)
	}
}

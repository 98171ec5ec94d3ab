package aggregate

import (
	"errors"
	"maps"
	"math"
	"slices"
	"sync"

	"tributary/internal/base/vec"
	"tributary/layout"
	"tributary/optim"
)

// ErrScale is returned if the contributions of a step need a coarser scale than the one at which a [Running] adds them.
// [Runner.Step] can still combine them.
var ErrScale = errors.New("the gradients do not fit the scale of the running sums")

// Running adds the contributions of a step as they arrive, so that the caller need not keep them. The sums are exact, so
// the result is bitwise identical to that of [Runner.Step] for any order of arrival. Only the values of buffers are kept
// for each contribution, because [Merge] takes them in order.
//
// Add and AddDifference may be called concurrently with each other.
type Running[T optim.Float] struct {
	runner  *Runner[T]
	stripes []stripe
	sums    [optim.NumRoles][]int64 // nil for the roles that the step lacks
	dirty   bool                    // The sums may differ from zero.

	mu    sync.Mutex      // guards added and dirty while contributions arrive
	added map[int]*row[T] // by position
}

// stripe is a range of the sums that one goroutine changes at a time.
type stripe struct {
	layout.Range
	sync.Mutex
}

// stripeLen is the greatest length of a stripe. Its values stay in the nearest cache while they are checked and added.
const stripeLen = 4096

// row is what remains of a contribution that has been added.
type row[T optim.Float] struct {
	Meta
	totals  []float64 // by pass of the rule
	factor  float64   // converts the contribution to fixed point
	buffers []T       // the values of all buffers, one tensor after the other
}

// CanAdd reports whether a [Running] can add the contributions of a rule. The rule must sum in fixed point, with a factor
// for each contribution that does not depend on the other contributions of the step.
func CanAdd(rule Solver) bool {
	s := rule.Spec()
	return s.Early() || s.Fixed && s.Private
}

// NewRunning returns empty sums for contributions with the given roles. The runner's rule must satisfy [CanAdd].
func (r *Runner[T]) NewRunning(roles ...optim.Role) *Running[T] {
	s := &Running[T]{runner: r, added: map[int]*row[T]{}}
	summed := layout.Parts(r.l.Tensors, false)
	if r.spec.Values {
		summed = []layout.Range{{Hi: r.l.P}}
	}
	for _, part := range summed {
		for lo := part.Lo; lo < part.Hi; lo += stripeLen {
			s.stripes = append(s.stripes, stripe{Range: layout.Range{Lo: lo, Hi: min(lo+stripeLen, part.Hi)}})
		}
	}
	for _, role := range roles {
		s.sums[role] = make([]int64, r.l.P)
	}
	return s
}

// Reset discards the contributions that have been added.
func (s *Running[T]) Reset() {
	for i := 0; s.dirty && i < len(s.sums); i++ {
		clear(s.sums[i])
	}
	s.dirty = false
	clear(s.added)
}

// Add adds c, whose values must be finite and within the rule's [Spec.Bound]. The position is its index among the
// contributions that [Runner.Step] would get; positions may have gaps. After an error the sums need a Reset.
func (s *Running[T]) Add(position int, c *Contribution[T]) error {
	x, err := s.newRow(c.Meta, c.G[Lead(s.roles())])
	if err != nil {
		return err
	}
	s.record(position, x)
	f, _ := s.runner.rule.(*fixed[T])
	for _, role := range s.roles() {
		for i := range s.stripes {
			st := &s.stripes[i]
			values := c.G[role][st.Lo:st.Hi]
			if f != nil && f.unbounded && vec.MaxAbs(values) > float64(f.bound*Traveled) {
				return ErrScale
			}
			s.addTo(role, st, values, x.factor)
		}
	}
	return nil
}

// AddDifference is like Add for the delta trained − start, in which buffers have the values of trained. It subtracts,
// checks and adds in one pass over the memory, and reports whether it has added the delta. It adds nothing if a value is
// not finite or is large, or if the step needs a norm or a further role. The caller must then examine the delta itself.
func (s *Running[T]) AddDifference(position int, m Meta, trained, start []T) bool {
	f, ok := s.runner.rule.(*fixed[T])
	if !ok || f.spec.Values || !slices.Equal(s.roles(), []optim.Role{optim.Delta}) {
		return false
	}
	x, err := s.newRow(m, trained)
	if err != nil || !allFinite(x.buffers) {
		return false
	}
	if done := s.addDifferences(s.stripes, trained, start, x.factor, f.bound); done < len(s.stripes) {
		s.addDifferences(s.stripes[:done], trained, start, -x.factor, f.bound) // Rounding is symmetric, so this undoes it.
		return false
	}
	s.record(position, x)
	return true
}

// addDifferences adds factor·(trained − start) up to the first stripe that exceeds bound, and returns the number of
// stripes that it has added.
func (s *Running[T]) addDifferences(stripes []stripe, trained, start []T, factor, bound float64) int {
	room := make([]T, stripeLen)
	for i := range stripes {
		st := &stripes[i]
		delta := room[:st.Len()]
		vec.Sub(delta, trained[st.Lo:st.Hi], start[st.Lo:st.Hi])
		if !(vec.MaxAbs(delta) <= bound) {
			return i
		}
		s.addTo(optim.Delta, st, delta, factor)
	}
	return len(stripes)
}

func allFinite[T optim.Float](x []T) bool { return vec.MaxAbs(x) <= math.MaxFloat64 }

// addTo adds factor·values, rounded, to a stripe of the sums of a role.
func (s *Running[T]) addTo(role optim.Role, st *stripe, values []T, factor float64) {
	st.Lock()
	defer st.Unlock()
	vec.AddRounded(s.sums[role][st.Lo:st.Hi], [][]T{values}, 0, []float64{factor})
}

func (s *Running[T]) roles() (roles []optim.Role) {
	for role, sums := range s.sums {
		if sums != nil {
			roles = append(roles, optim.Role(role))
		}
	}
	return roles
}

// newRow solves the rule for one contribution alone, whose leading vector is lead.
func (s *Running[T]) newRow(m Meta, lead []T) (*row[T], error) {
	r := s.runner
	x := &row[T]{Meta: m}
	var k Step
	s.begin(&k, []Meta{m})
	for pass := range r.spec.Passes {
		k.Sums = append(k.Sums, r.sum(pass, [][]T{lead}))
		x.totals = append(x.totals, k.Sums[pass][0])
	}
	if err := Solve(r.rule, &k); err != nil {
		return nil, err
	}
	x.factor = k.Coef[0]
	for _, t := range r.l.Tensors {
		if t.Buffer {
			x.buffers = append(x.buffers, lead[t.Offset:t.Offset+t.Len]...)
		}
	}
	return x, nil
}

func (s *Running[T]) record(position int, x *row[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added[position] = x
	s.dirty = true
}

// Check returns [ErrScale] if the weights of the contributions so far exceed the room that the rule's scale leaves.
func (s *Running[T]) Check() error { return s.solve(new(Step), s.rows()) }

// rows returns the contributions in the order of their positions.
func (s *Running[T]) rows() (rows []*row[T]) {
	for _, position := range slices.Sorted(maps.Keys(s.added)) {
		rows = append(rows, s.added[position])
	}
	return rows
}

// Step is like [Runner.Step] for the contributions that have been added, and then discards them.
func (s *Running[T]) Step() (optim.Input[T], error) {
	defer s.Reset()
	r, rows := s.runner, s.rows()
	if err := s.solve(&r.k, rows); err != nil {
		return optim.Input[T]{}, err
	}
	in := r.input()
	if in.Null {
		return in, nil
	}
	for _, role := range s.roles() {
		in.G[role] = s.drain(role)
	}
	s.dirty = false
	if role, ok := HasValues(s.roles()); ok {
		in.Buffers = in.G[role] // An update rule reads no buffers from G.
		s.mergeBuffers(rows, in.Buffers)
	}
	copy(r.state, r.k.Next)
	return in, nil
}

// begin begins the runner's next step in k.
func (s *Running[T]) begin(k *Step, present []Meta) {
	r := s.runner
	k.Layout, k.Secret = r.l, r.k.Secret
	k.Begin(r.spec, r.o.Seed, r.k.T+1, present, r.state)
}

// solve solves the next step for all rows in k, and checks that each row was added with the factor of that solution.
func (s *Running[T]) solve(k *Step, rows []*row[T]) error {
	r := s.runner
	present := make([]Meta, len(rows))
	for i, x := range rows {
		present[i] = x.Meta
	}
	s.begin(k, present)
	for pass := range r.spec.Passes {
		totals := make([]float64, len(rows))
		for i, x := range rows {
			totals[i] = x.totals[pass]
		}
		k.Sums = append(k.Sums, totals)
	}
	if err := Solve(r.rule, k); err != nil || k.Idle {
		return err
	}
	for i, x := range rows {
		if x.factor != k.Coef[i] {
			return ErrScale
		}
	}
	return nil
}

// drain returns the aggregate of a role, and clears its sums.
func (s *Running[T]) drain(role optim.Role) []T {
	r := s.runner
	out := make([]T, r.l.P)
	none := make([][]T, r.k.M)
	r.o.Each(len(s.stripes), func(i int) {
		lo, hi := s.stripes[i].Lo, s.stripes[i].Hi
		r.rule.Combine(&r.k, &Span[T]{At: lo, Rows: none, Added: s.sums[role][lo:hi], Out: out[lo:hi]})
		clear(s.sums[role][lo:hi])
	})
	return out
}

// mergeBuffers writes the merged values of the buffers to their ranges of out.
func (s *Running[T]) mergeBuffers(rows []*row[T], out []T) {
	r := s.runner
	values, at := make([][]T, len(rows)), 0
	for _, t := range r.l.Tensors {
		if !t.Buffer {
			continue
		}
		for i, x := range rows {
			values[i] = x.buffers[at : at+t.Len]
		}
		Merge(t.Merge, r.spec, &r.k, values, out[t.Offset:t.Offset+t.Len])
		at += t.Len
	}
}

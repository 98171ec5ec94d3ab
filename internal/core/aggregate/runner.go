package aggregate

import (
	"tributary/layout"
	"tributary/optim"
)

// Contribution holds the vectors and metadata that one rank pushes in a step.
type Contribution[T optim.Float] struct {
	Meta
	G [optim.NumRoles][]T // by role, each of the model's length or nil
	// Null says that the rank contributes nothing.
	Null bool
}

// Runner runs an aggregation rule over a whole model in one process. It is the reference implementation for package
// shard, written to be obviously correct rather than fast. It splits the model into shards that share only sums and
// solutions. It is not safe for concurrent use.
type Runner[T optim.Float] struct {
	l      *layout.Layout
	rule   Rule[T]
	spec   *Spec
	o      RunnerOptions
	shards []*part[T]
	state  []float64
	k      Step
}

// RunnerOptions configures a Runner. The result is bitwise identical for any number of shards.
type RunnerOptions struct {
	Shards int // parts that the model is cut into; 0 means 1
	Ranks  int // of the job; 0 means 1
	Bundle int // if above 1, the rule must be the mean, which is then taken in [Bundles] of this many ranks
	Seed   uint64
	// BundleParts is the number of parts of each bundle; 0 means 1.
	BundleParts int
	// Draws replaces the draws of a step by given ones, one per parameter.
	Draws func(t uint64) []float64
	// Each calls do for every i from 0 to n−1, possibly concurrently. If Each is nil, the calls are sequential.
	Each func(n int, do func(i int))
}

// part is one shard: its range of the model and of the slots.
type part[T optim.Float] struct {
	layout.Range
	blocks []layout.Block
	slots  [][][]T // [slot][rank or 0]
}

// NewRunner returns a runner of rule over the model of l.
func NewRunner[T optim.Float](rule Rule[T], l *layout.Layout, o RunnerOptions) *Runner[T] {
	r := &Runner[T]{l: l, rule: rule, spec: rule.Spec(), o: o, state: make([]float64, rule.Spec().State), k: Step{Layout: l}}
	if r.o.Each == nil {
		r.o.Each = func(n int, do func(i int)) {
			for i := range n {
				do(i)
			}
		}
	}
	for _, chunks := range l.Shards(o.Shards) {
		p := &part[T]{Range: layout.Range{Lo: l.Chunk(chunks.Lo).Lo, Hi: l.Chunk(chunks.Hi - 1).Hi}}
		for c := chunks.Lo; c < chunks.Hi; c++ {
			p.blocks = l.Blocks(p.blocks, c)
		}
		for i := range r.spec.Slots {
			var of [][]T
			for range r.spec.Slots[i].vectors(max(1, o.Ranks)) {
				of = append(of, make([]T, p.Len()))
			}
			p.slots = append(p.slots, of)
		}
		r.shards = append(r.shards, p)
	}
	return r
}

// Lead returns the role from which the aggregation weights are computed: a gradient or delta if roles contains one, and
// otherwise the first role.
func Lead(roles []optim.Role) optim.Role {
	for _, want := range []optim.Role{optim.Grad, optim.Delta, optim.FullGrad} {
		for _, r := range roles {
			if r == want {
				return r
			}
		}
	}
	return roles[0]
}

// Step combines the contributions of a step, which must be in rank order and all carry the same roles. It returns the
// input for an update rule, without the learning rate, or an error if the solution is not finite.
func (r *Runner[T]) Step(cs []Contribution[T]) (optim.Input[T], error) {
	k := &r.k
	var present []Meta
	var roles []optim.Role
	for i := range cs {
		if cs[i].Null {
			continue
		}
		present = append(present, cs[i].Meta)
		for role, g := range cs[i].G {
			if g != nil && len(present) == 1 {
				roles = append(roles, optim.Role(role))
			}
		}
	}
	if r.spec.Private { // The noise needs a role even without contributions.
		roles = []optim.Role{optim.Delta}
	}
	k.Begin(r.spec, r.o.Seed, k.T+1, present, r.state)
	rows := r.rows(cs, k)
	for pass := range r.spec.Passes {
		if k.Complete(r.spec) {
			k.Sums = append(k.Sums, r.sum(pass, rows(Lead(roles))))
		}
		if err := Solve(r.rule, k); err != nil {
			return optim.Input[T]{}, err
		}
	}
	if len(r.spec.Passes) == 0 {
		if err := Solve(r.rule, k); err != nil {
			return optim.Input[T]{}, err
		}
	}
	in := r.input()
	if in.Null {
		return in, nil
	}
	for _, role := range roles {
		in.G[role] = r.combine(rows(role), role, role == Lead(roles))
	}
	if role, ok := HasValues(roles); ok {
		in.Buffers = r.values(rows(role))
	}
	copy(r.state, k.Next)
	return in, nil
}

// input returns the scalars that the solved step gives to an update rule.
func (r *Runner[T]) input() optim.Input[T] {
	in := optim.Input[T]{Null: r.k.Idle, Share: r.k.Share(max(1, r.o.Ranks))}
	in.Loss, in.Examples = r.k.Loss()
	return in
}

// values combines the values that ranks push, in place of gradients or deltas, for tensors that are not trained. All
// other elements of the result, and those that no rank may change, are meaningless.
func (r *Runner[T]) values(rows [][]T) []T {
	if r.o.Bundle > 1 {
		return r.inBundles(rows)
	}
	out := make([]T, r.l.P)
	for _, p := range r.shards {
		for _, b := range p.blocks {
			if !r.l.Tensors[b.Tensor].Buffer {
				continue
			}
			for lo := b.Lo; lo < b.Hi && r.spec.Values; lo += optim.SpanLen {
				hi := min(lo+optim.SpanLen, b.Hi)
				s := p.span(rows, lo, hi)
				s.Out, s.Values, s.Slots = out[lo:hi], true, nil
				r.rule.Combine(&r.k, s)
			}
			cut := make([][]T, len(rows))
			for i := range cut {
				cut[i] = rows[i][b.Lo:b.Hi]
			}
			Merge(r.l.Tensors[b.Tensor].Merge, r.spec, &r.k, cut, out[b.Lo:b.Hi])
		}
	}
	return out
}

// rows finds the numbers of a step's rows in a role.
func (r *Runner[T]) rows(cs []Contribution[T], k *Step) func(optim.Role) [][]T {
	return func(role optim.Role) (rows [][]T) {
		for _, m := range k.Rows {
			for i := range cs {
				if cs[i].Rank == m.Rank {
					rows = append(rows, cs[i].G[role])
				}
			}
		}
		return rows
	}
}

// span returns the rule's view of the rows and slots for parameters lo to hi−1.
func (p *part[T]) span(rows [][]T, lo, hi int) *Span[T] {
	s := &Span[T]{At: lo}
	for _, x := range rows {
		s.Rows = append(s.Rows, x[lo:hi])
	}
	for _, of := range p.slots {
		var cut [][]T
		for _, x := range of {
			cut = append(cut, x[lo-p.Lo:hi-p.Lo])
		}
		s.Slots = append(s.Slots, cut)
	}
	return s
}

// sum runs a pass on all shards, the last one first, and adds up the blocks in
// their order.
func (r *Runner[T]) sum(pass int, rows [][]T) []float64 {
	n := r.spec.Passes[pass].Len(len(rows) + r.spec.SummedVectors(max(1, r.o.Ranks)))
	blocks := map[layout.Block][]float64{}
	for i := len(r.shards) - 1; i >= 0; i-- {
		p := r.shards[i]
		for _, b := range p.blocks {
			sums := make([]float64, n)
			for lo := b.Lo; lo < b.Hi && !r.l.Tensors[b.Tensor].Buffer; lo += optim.SpanLen {
				AddSums(r.rule, pass, &r.k, p.span(rows, lo, min(lo+optim.SpanLen, b.Hi)), sums)
			}
			blocks[b] = sums
		}
	}
	all, stride := make([]float64, n), 0
	if r.spec.Passes[pass].ByTensor {
		all, stride = make([]float64, n*len(r.l.Tensors)), n
	}
	for _, p := range r.shards {
		for _, b := range p.blocks {
			total := all[b.Tensor*stride:]
			for i, x := range blocks[b] {
				if r.spec.Passes[pass].Op() == optim.Max {
					total[i] = max(total[i], x)
				} else {
					total[i] += x
				}
			}
		}
	}
	return all
}

// combine runs the last part of a step. Slots belong to the leading role.
func (r *Runner[T]) combine(rows [][]T, role optim.Role, lead bool) []T {
	if r.o.Bundle > 1 {
		return r.inBundles(rows)
	}
	out := make([]T, r.l.P)
	for _, p := range r.shards {
		r.o.Each((p.Len()+optim.SpanLen-1)/optim.SpanLen, func(i int) {
			lo := p.Lo + i*optim.SpanLen
			hi := min(lo+optim.SpanLen, p.Hi)
			s := p.span(rows, lo, hi)
			s.Out, s.Next = out[lo:hi], s.Slots
			if !lead {
				s.Slots, s.Next = nil, nil
			}
			if r.spec.Draws {
				s.Draws = r.draws(role, lo, hi)
			}
			r.rule.Combine(&r.k, s)
		})
	}
	return out
}

func (r *Runner[T]) draws(role optim.Role, lo, hi int) []float64 {
	if r.o.Draws != nil {
		return r.o.Draws(r.k.T)[lo:hi]
	}
	x := make([]float64, hi-lo)
	r.k.FillDraws(x, role, lo)
	return x
}

// FillDraws fills x with the step's uniform random numbers for the given role, one per parameter, starting at parameter
// index at.
func (k *Step) FillDraws(x []float64, role optim.Role, at int) {
	key := k.Key.WithString("coordinate").With(uint64(role))
	for i := range x {
		x[i] = key.Float64(uint64(at + i))
	}
}

// SetSlot overwrites a state slot with x, which has the model's length, so that a run can start from a given state.
// rank must be 0 for a slot that is not kept per rank.
func (r *Runner[T]) SetSlot(slot, rank int, x []T) {
	for _, p := range r.shards {
		copy(p.slots[slot][rank], x[p.Lo:p.Hi])
	}
}

// SetSecret sets the key from which a private rule draws the noise of the following steps.
func (r *Runner[T]) SetSecret(key [32]byte) { r.k.Secret = key }

// SetState overwrites the scalars that the rule keeps between steps with x.
func (r *Runner[T]) SetState(x []float64) { copy(r.state, x) }

// State returns the scalars that the rule keeps between steps. The caller must not modify them.
func (r *Runner[T]) State() []float64 { return r.state }

// Solved returns the latest step, including its solution. The caller must not modify it.
func (r *Runner[T]) Solved() *Step { return &r.k }

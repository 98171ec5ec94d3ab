// Package aggregate turns the contributions of many ranks into one, the stage
// before the update rule. Its rules are pure functions over []float32 or
// []float64 that know no network, clock or disk.
//
// A rule is solved once per step: from what is known of the contributions and,
// if it declares passes, from sums over the whole model it finds a weight for
// each of them ([Solver]). Most rules are done then, and the combination is the
// weighted sum. The others combine coordinate by coordinate by themselves
// ([Rule]). One file holds one rule, which registers itself.
//
// Contributions come in rank order and are summed in that order with every
// product rounded, so the result does not depend on when they arrived
// (docs/guarantees.md, C1, C18).
package aggregate

import (
	"tributary/internal/rng"
	"tributary/internal/vec"
	"tributary/layout"
	"tributary/optim"
)

// Meta is what a rule may know of a contribution beside its numbers.
type Meta struct {
	Rank      int
	Examples  float64 // examples it stands for, by its contributor's word
	Loss      float64 // mean loss over them
	Steps     uint64  // local steps of a federated round; 0 where there are none
	Staleness uint64  // version at apply − version at pull
}

// Named is a rank whose vector a rule needs beside the contributions: a trusted
// or a validation gradient. A worker serves it like any other rank, it is no
// contribution, and a step waits for it.
type Named struct {
	Name string // the hyper-parameter that names the rank
	Rank int
}

// Slot is state with one value per parameter, or one per parameter and rank. It
// begins at 0 and changes when a step is applied.
type Slot struct {
	Name   string
	ByRank bool
	// Summed slots are rows of the matrices that passes sum. They come first.
	Summed bool
}

// Sums is what a pass adds up over the model.
type Sums uint8

// The kinds of sums, over the rows of a step: contributions, named ranks, summed
// slots. Dots and Distances are triangles, see [Triangle].
const (
	Own       Sums = iota // Width values that the rule's [Summer] adds
	Norms                 // ‖rowᵢ‖² alone, one value per row
	Dots                  // rowᵢ·rowⱼ
	Distances             // ‖rowᵢ − rowⱼ‖², and on the diagonal ‖rowᵢ‖²
	Greatest              // no sum: the greatest |element| of each row, one value per row
)

// Pass is one sweep over the contributions whose sums the rule needs.
type Pass struct {
	Sums  Sums
	Width int // of Own
	// ByTensor adds up each tensor by itself: the totals are those of one tensor after the
	// other, and Step.Coef ends with a scalar for each tensor and row. Not with Greatest.
	ByTensor bool
}

// Len is the number of values that the pass sums for so many rows.
func (p *Pass) Len(rows int) int {
	switch p.Sums {
	case Own:
		return p.Width
	case Norms, Greatest:
		return rows
	}
	return rows * (rows + 1) / 2
}

// Op is how the values of two blocks become one.
func (p *Pass) Op() optim.Op {
	if p.Sums == Greatest {
		return optim.Max
	}
	return optim.Sum
}

// Fold says how a combination can be accumulated without keeping contributions.
type Fold uint8

// The ways to fold.
const (
	NoFold     Fold = iota
	FoldByMeta      // the weights are known beforehand, up to a common factor: [Step.Own]
	FoldByNorm      // and multiplied by a function of the contribution's own norm
)

// Spec is what a rule declares about itself.
type Spec struct {
	Name   string
	By     string // what contributions weigh: one of [Bys], "" if the rule does not say
	Passes []Pass
	Named  []Named
	Slots  []Slot // summed ones first
	State  int    // float64 values that the rule carries from step to step, from 0
	// Coef is how many further scalars Combine needs for so many rows; nil: none.
	Coef func(rows int) int
	Fold Fold
	// Shortens says that it bounds what contributions add by itself: [Step.Reach].
	Shortens bool
	// Fixed says that Combine adds in fixed point, see [InFixedPoint]. It takes nil for
	// the row of a contribution that says nothing of a span.
	Fixed bool
	// Bound is the greatest magnitude that elements of contributions may have; 0: any.
	Bound float64
	// Draws says that Combine wants a uniform draw for every parameter.
	Draws bool
	// Once says that the weights need more than sums, products and quotients: then
	// they are solved in one place even without passes or state.
	Once bool
	// Combines says that the rule does not only weigh: it combines by coordinate.
	Combines bool
	// Values says that such a rule is right for values too, such as the running
	// means of a normalization: they are then combined by it and not by the weights.
	Values bool
}

// Streams reports whether every shard can solve the rule by itself and chunk by
// chunk: the weights follow exactly from what every chunk of a contribution says.
func (s *Spec) Streams() bool { return len(s.Passes) == 0 && s.State == 0 && !s.Once }

// Early reports whether contributions can be added as they come, with [Factor]: what each
// weighs follows from itself.
func (s *Spec) Early() bool { return s.Fixed && s.Fold == FoldByMeta && s.Streams() }

// Sparse reports whether contributions may leave out parameters: those add nothing.
func (s *Spec) Sparse() bool { return s.Fold == FoldByMeta && !s.Combines && s.Streams() }

// SlotVectors is how many vectors as long as the model the slots take.
func (s *Spec) SlotVectors(ranks int) (n int) {
	for _, sl := range s.Slots {
		n += sl.vectors(ranks)
	}
	return n
}

func (sl *Slot) vectors(ranks int) int {
	if sl.ByRank {
		return ranks
	}
	return 1
}

// SummedVectors is how many vectors of slots are rows of the passes' matrices.
func (s *Spec) SummedVectors(ranks int) (n int) {
	for _, sl := range s.Slots {
		if sl.Summed {
			n += sl.vectors(ranks)
		}
	}
	return n
}

// Step is what a rule knows of a step and what it solves. [Step.Begin] fills the
// first part.
type Step struct {
	// Layout is the model's. Whoever runs a rule with [Pass.ByTensor] sets it before Begin.
	Layout *layout.Layout

	T     uint64    // number of this step, from 1; an update with several pushes has as many
	Key   rng.Key   // of this step's draws
	Rows  []Meta    // the contributions in rank order, then the named ranks in the order of Spec.Named
	M     int       // how many of them are contributions; those that are missing or null are not there
	Mass  []float64 // of each contribution: its examples, or 1 if Spec.By is uniform or all have as many
	Sums  [][]float64
	State []float64 // before the step

	// Own is what each contribution weighs by itself, as far as it can be known without
	// the others: Weights up to a common factor. It is its mass, and a rule that can be
	// folded multiplies it by what it makes of that contribution's scalars and norm.
	Own []float64
	// Reach is set by rules that shorten: no |element|·Own is greater than Reach times the
	// contribution's mass.
	Reach float64

	// The solution.
	Weights []float64 // of Rows; they also weigh losses, and the other roles of a contribution
	Coef    []float64 // what Combine needs beside
	Next    []float64 // the state after the step
	Idle    bool      // the step counts, and leaves model, slots and state as they are
}

// Solver finds the weights of contributions. It is immutable and safe for
// concurrent use.
type Solver interface {
	// Spec declares the rule. The result is shared and must not be changed.
	Spec() *Spec
	// Solve fills k.Weights, k.Coef and k.Next. It finds weights of 0, room for the
	// declared scalars, and a copy of the state. It is called after each pass, and
	// once for rules without any; len(k.Sums) says how many passes are done. What
	// counts is the last call; between passes only k.Coef travels on.
	//
	// What it fills is finite whatever finite numbers it is given.
	Solve(k *Step)
}

// Rule is a whole rule for parameters of one precision. [New] makes it of a
// Solver whose combination is the weighted sum of the rows.
type Rule[T optim.Float] interface {
	Solver
	// Combine overwrites s.Out and s.Next. It allocates nothing. It may run several
	// times on a span in a step.
	Combine(k *Step, s *Span[T])
}

// Summer is a rule with sums of its own.
type Summer[T optim.Float] interface {
	// Sum adds the values of one span to sums, which has Pass.Width of them.
	Sum(pass int, k *Step, s *Span[T], sums []float64)
}

// Span is a run of consecutive parameters. All its slices have one length.
type Span[T optim.Float] struct {
	At   int   // number of the first parameter in the model
	Rows [][]T // as Step.Rows; read only
	Out  []T   // the combination; nil in a pass
	// Slots are the slots before the step, [slot][rank], with one vector where a
	// slot is not by rank; nil for the roles beside gradient or delta. Next takes
	// them after the step, and may be the same memory.
	Slots, Next [][][]T
	// Values says that the rows are no gradients but values, see Spec.Values.
	Values bool
	Draws  []float64 // uniform in [0, 1), if declared: the same however the model is cut

	clipped, rows [][]T // room for what contributions are after clipping
	parts         [][]T // and for a tensor's part of them
}

// weighted is a rule whose combination is the weighted sum of the rows.
type weighted[T optim.Float] struct{ Solver }

// Combine implements [Rule].
func (weighted[T]) Combine(k *Step, s *Span[T]) { vec.Combine(s.Out, s.Rows, k.Weights) }

// Package aggregate combines the contributions (gradients or client updates) of many ranks into one, before the
// optimizer runs. Its rules are pure functions over []float32 or []float64 that use no network, clock or disk.
//
// A rule is solved once per step: it computes a weight for each contribution ([Solver]) from the contributions'
// metadata and, if it declares passes, from sums over the whole model. For most rules the result is the weighted sum.
// The others combine the contributions coordinate by coordinate ([Rule]). Each file holds one rule, which registers
// itself.
//
// On a sharded model, each shard holds all contributions to its own parameters, and no process holds whole vectors.
// Each shard therefore sums products or distances over its part. The owner of shard 0 adds these sums in a fixed order,
// solves for the weights once, and sends them to the other shards.
//
// Contributions are summed in rank order with every product rounded, so the result does not depend on when they arrived
// (docs/internals/architecture.md, C1, C18).
package aggregate

import (
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/base/vec"
	"tributary/layout"
	"tributary/optim"
)

// Meta is the metadata of a contribution that an aggregation rule may use, such as its example count and loss.
type Meta struct {
	Rank      int
	Examples  float64 // the number of examples, as reported by the contributor
	Loss      float64 // mean loss over them
	Steps     uint64  // local steps of a federated round; 0 where there are none
	Staleness uint64  // version at apply − version at pull
}

// Named identifies a rank that supplies a reference vector to the rule, such as a trusted or a validation gradient. A
// worker serves it like any other rank and each step waits for it, but it does not count as a contribution.
type Named struct {
	Name string // the hyper-parameter that names the rank
	Rank int
}

// Slot is state with one value per parameter, or one per parameter and rank. It
// begins at 0 and changes when a step is applied.
type Slot struct {
	Name   string
	ByRank bool
	// Summed makes the slot a row of the matrices that passes compute. Summed slots are listed first.
	Summed bool
}

// Sums selects the quantity that a pass sums over the model, such as norms or pairwise dot products.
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
	// ByTensor sums each tensor separately. The totals are then concatenated tensor by tensor, and Step.Coef ends with
	// one scalar per tensor and row. It cannot be combined with Greatest.
	ByTensor bool
}

// Len returns the number of values that the pass sums in a step with the given number of rows (input vectors).
func (p *Pass) Len(rows int) int {
	switch p.Sums {
	case Own:
		return p.Width
	case Norms, Greatest:
		return rows
	}
	return rows * (rows + 1) / 2
}

// Op returns the operation that combines the partial values of two blocks: the maximum for Greatest, otherwise the sum.
func (p *Pass) Op() optim.Op {
	if p.Sums == Greatest {
		return optim.Max
	}
	return optim.Sum
}

// Fold describes whether and how a rule can accumulate contributions as they arrive, without storing them.
type Fold uint8

// These are the ways to accumulate contributions.
const (
	NoFold     Fold = iota
	FoldByMeta      // the weights are known beforehand, up to a common factor: [Step.Own]
	FoldByNorm      // and multiplied by a function of the contribution's own norm
)

// Spec describes an aggregation rule: the sums, state and inputs that it needs.
type Spec struct {
	Name   string
	By     string // how contributions are weighted: one of [Bys], or "" if unspecified
	Passes []Pass
	Named  []Named
	Slots  []Slot // summed ones first
	State  int    // float64 values that the rule carries from step to step, from 0
	// Coef, if set, returns the number of additional scalars that Combine needs for the given number of rows.
	Coef func(rows int) int
	Fold Fold
	// Shortens is true if the rule itself bounds the size of each contribution. See [Step.Reach].
	Shortens bool
	// Fixed is true if Combine adds in fixed point (see [InFixedPoint]). Combine then accepts a nil row for a
	// contribution that has no values in the span.
	Fixed bool
	// Bound is the greatest magnitude that elements of contributions may have; 0: any.
	Bound float64
	// Draws says that Combine wants a uniform draw for every parameter.
	Draws bool
	// Once is true if the weights need operations other than sums, products and quotients. One shard then solves them
	// for all shards, even if the rule has no passes or state.
	Once bool
	// NeedsLoss is true if the rule reads the losses of the contributions, and NeedsNamedLoss if it reads those of the
	// ranks in Named.
	NeedsLoss, NeedsNamedLoss bool
	// Combines is true if the rule combines contributions coordinate by coordinate and not as a weighted sum.
	Combines bool
	// Values is true if such a rule also suits buffer values, such as the running means of a normalization layer. The
	// rule then combines them in place of the weighted mean.
	Values bool
	// Private is true if the rule adds noise for differential privacy. It needs [Step.Secret], runs also in a step without
	// contributions, and sees nothing of a contribution's metadata but the rank.
	Private bool
}

// Streams reports whether every shard can apply the rule independently, chunk by chunk. This holds if the weights
// follow exactly from the metadata that every chunk of a contribution carries.
func (s *Spec) Streams() bool { return len(s.Passes) == 0 && s.State == 0 && !s.Once }

// ReadsLoss reports whether the rule reads the loss of the given rank.
func (s *Spec) ReadsLoss(rank int) bool {
	if slices.ContainsFunc(s.Named, func(n Named) bool { return n.Rank == rank }) {
		return s.NeedsNamedLoss
	}
	return s.NeedsLoss
}

// Early reports whether contributions can be added in arrival order, each scaled by [Factor]. This requires fixed-point
// sums and weights that do not depend on other contributions.
func (s *Spec) Early() bool { return s.Fixed && s.Fold == FoldByMeta && s.Streams() }

// Sparse reports whether the rule accepts sparse contributions, whose omitted parameters count as zero.
func (s *Spec) Sparse() bool { return s.Fold == FoldByMeta && !s.Combines && s.Streams() }

// SlotVectors returns the number of model-sized vectors that the rule's slots occupy in a job with the given number of
// ranks.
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

// SummedVectors returns the number of model-sized vectors in the slots that are marked [Slot.Summed], in a job with the
// given number of ranks.
func (s *Spec) SummedVectors(ranks int) (n int) {
	for _, sl := range s.Slots {
		if sl.Summed {
			n += sl.vectors(ranks)
		}
	}
	return n
}

// Step holds the inputs of an aggregation rule for one step, and the solution that the rule computes from them.
// [Step.Begin] fills the inputs.
type Step struct {
	// Layout is the model's layout. For a rule with [Pass.ByTensor], the caller must set it before Begin.
	Layout *layout.Layout
	// Secret is the key of a private rule's noise. The caller must set it before Solve and Combine.
	Secret [32]byte

	T     uint64    // number of this step, from 1; an update with several pushes has as many
	Key   rng.Key   // of this step's draws
	Rows  []Meta    // the contributions in rank order, then the named ranks in the order of Spec.Named
	M     int       // how many of them are contributions; those that are missing or null are not there
	Mass  []float64 // of each contribution: its examples, or 1 if Spec.By is uniform or all have as many
	Sums  [][]float64
	State []float64 // before the step

	// Own holds the unnormalized weight of each contribution, as far as it is independent of the others: Weights up to
	// a common factor. It starts as the contribution's mass. A rule that can accumulate multiplies it by a function of
	// that contribution's metadata and norm.
	Own []float64
	// Reach is set by rules that shorten: no |element|·Own is greater than Reach times the
	// contribution's mass.
	Reach float64

	// The solution.
	Weights []float64 // of Rows; they also weigh losses, and the other roles of a contribution
	Coef    []float64 // additional scalars for Combine
	Next    []float64 // the state after the step
	Idle    bool      // the step counts, and leaves model, slots and state as they are

	private bool // see [Spec.Private]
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

// Rule is a complete aggregation rule for parameters of type T: it computes the weights and combines the contributions.
// [New] turns a plain Solver into a Rule that computes the weighted sum.
type Rule[T optim.Float] interface {
	Solver
	// Combine overwrites s.Out and s.Next. It allocates nothing. It may run several
	// times on a span in a step.
	Combine(k *Step, s *Span[T])
}

// Summer is implemented by rules whose passes compute custom sums over the model.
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
	// Added, if not nil, is the fixed-point sum of the rows that [Running] has added. Those rows are nil in Rows.
	Added []int64

	clipped, rows [][]T // room for what contributions are after clipping
	parts         [][]T // and for a tensor's part of them
}

// weighted is a rule whose combination is the weighted sum of the rows.
type weighted[T optim.Float] struct{ Solver }

// Combine writes the sum of the rows, weighted by k.Weights, to s.Out.
func (weighted[T]) Combine(k *Step, s *Span[T]) { vec.Combine(s.Out, s.Rows, k.Weights) }

package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Scores is the column with the model's outputs in a job with a world. The world derives
// what formulas take from it, such as logits and log-probabilities.
const Scores = "scores"

// Policy is what an objective adds to its [Def] if its examples are sampled from a world.
// [Def.Columns] then names what it needs of the world.
type Policy struct {
	// World names one that has the columns.
	World string
	// Settings are assignments, as of --set, with which the built-in job suits the objective.
	Settings []string
	// Own returns the objective's own tensors, such as a critic; nil: none.
	Own func(v optim.Values, s Shape) []layout.Tensor
	// Outputs is how many scores the model gives for an input; nil: [Shape.Outputs].
	Outputs func(v optim.Values, s Shape) int
	// Act turns the scores into the logits that games are played with; nil: they are the same.
	Act func(b *Batch, scores tape.Value) tape.Value
	// ActionValues says that Act sets the column action_values, for the hyper-parameter gamma.
	ActionValues bool
	// Prepare sees each rollout once, whole, at the parameters that sampled it. It sets the
	// columns Prepared, of one number a row, which are stored with the rollout.
	Prepare  func(b *Batch)
	Prepared []string
	// Sequences says that the formula needs all steps of a game in a batch, in order.
	Sequences bool
	// Target says that the batch has the scores and own tensors of the shadow too, under
	// names that begin with [Target].
	Target bool
	// Greedy reports whether rollouts have the column greedy_return, of the policy and of the
	// target: what the likeliest actions earn from each game's start. nil: never.
	Greedy func(v optim.Values) bool
	// Pooled reports whether the first batch of a rollout only carries statistics to all ranks.
	// nil: never.
	Pooled func(v optim.Values) bool
	// Step returns a change of the parameters, or nil, that a client adds to its local steps. An
	// objective with one needs rounds.
	Step func(v optim.Values, at Surface) []float64
	// Check says why the objective does not suit rollouts of a shape; nil: it suits all.
	Check func(v optim.Values, s Shape) error
}

// Surface is a formula over a whole rollout, around the parameters that sampled it. part
// becomes [Moment.Part]. The caller owns the vectors that are returned.
type Surface interface {
	// Grad returns value and gradient after a step; nil is none.
	Grad(part string, step []float64) (float64, []float64)
	// HVP returns the Hessian times v.
	HVP(part string, v []float64) []float64
}

// Target begins the names of columns that come from the shadow.
const Target = "target."

// Shape is what a formula knows of its world.
type Shape struct {
	Inputs, Outputs int // of a plain policy
	// Continuous says that an action is a number. The two outputs are then the mean and the
	// log standard deviation of a Gaussian.
	Continuous bool
	Steps      int // of a game in a rollout
	Horizon    int // moves of every episode; 0: they differ
	Replay     int // earlier rollouts in batches, which then have the column age
	Group      int // consecutive games or answers that share a start
}

// Batch is the current batch, for a world to add columns to.
func (l *Loss) Batch() *Batch { return &l.batch }

// Tape is the tape that the columns are on.
func (b *Batch) Tape() *tape.Tape { return &b.tape }

// Moment says which batch it is.
func (b *Batch) Moment() Moment { return b.moment }

// Put adds a column, or replaces the one of that name.
func (b *Batch) Put(name string, v tape.Value) {
	if b.Has(name) {
		b.Set(name, v)
		return
	}
	b.columns = append(b.columns, column{name, v})
}

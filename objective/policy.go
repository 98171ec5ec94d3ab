package objective

import (
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Scores is the name of the column that holds the model's raw outputs in a job with an environment. The environment
// derives other columns from it, such as logits and log-probabilities.
const Scores = "scores"

// Policy is the part of a [Def] that describes an objective whose examples are sampled from an environment (package
// world). [Def.Columns] then names the columns that the environment must provide.
type Policy struct {
	// World names an environment that provides the required columns.
	World string
	// Settings holds assignments in the syntax of --set that adapt the built-in job to this objective.
	Settings []string
	// Own returns the objective's own tensors, such as a critic. nil means none.
	Own func(v optim.Values, s Shape) []layout.Tensor
	// Outputs returns the number of model outputs per input. nil means [Shape.Outputs].
	Outputs func(v optim.Values, s Shape) int
	// Act converts the model's outputs to the logits that actions are sampled from. If it is nil, the outputs are used
	// unchanged.
	Act func(b *Batch, scores tape.Value) tape.Value
	// ActionValues is true if Act sets the column action_values, discounted by the hyperparameter gamma.
	ActionValues bool
	// Prepare is called once with each whole rollout, at the parameters that sampled it. It sets the columns named in
	// Prepared, which have one number per row and are stored with the rollout.
	Prepare  func(b *Batch)
	Prepared []string
	// Sequences is true if a batch must hold all steps of an environment's trajectory, in order.
	Sequences bool
	// Target is true if the batch also holds the outputs and own tensors of the target (shadow) model, in columns with
	// the prefix [Target].
	Target bool
	// Greedy reports whether rollouts need the column greedy_return, for the policy and for the target model: the
	// return of the most likely actions from each episode's start. nil means never.
	Greedy func(v optim.Values) bool
	// Earlier reports whether rollouts also hold the moves that each game's open episode made in earlier rollouts. Their
	// columns have the prefix [Earlier], and as many rows for each game as the longest episode: observations, rewards, and
	// mask, which is 0 for padding. Prepare must add returns and old_values. It needs Sequences, and nil means never.
	Earlier func(v optim.Values) bool
	// Pooled reports whether the first batch of a rollout serves only to share statistics among all ranks. nil means
	// never.
	Pooled func(v optim.Values) bool
	// Step returns a parameter change, or nil, that a federated client adds to the result of its local steps. An
	// objective that sets Step needs a job with federated rounds.
	Step func(v optim.Values, at Surface) []float64
	// Check returns an error if the objective cannot use rollouts of shape s. nil accepts all shapes.
	Check func(v optim.Values, s Shape) error
	// MissingRewards is true if the objective also learns from stored moves whose reward is unknown.
	MissingRewards bool
	// MissingActions is true if the objective also learns from stored moves whose action is unknown.
	MissingActions bool
	// Compared reports whether each game of a rollout is two stored trajectories, of which the file prefers the first.
	// nil means never.
	Compared func(v optim.Values) bool
}

// Surface evaluates an objective on a whole rollout, near the parameters that sampled it. The argument part selects a
// term of the formula through [Moment.Part]. The caller owns the returned vectors.
type Surface interface {
	// Grad returns the value and the gradient at the parameters plus step. A nil step means zero.
	Grad(part string, step []float64) (float64, []float64)
	// HVP returns the product of the Hessian and v.
	HVP(part string, v []float64) []float64
}

// Target is the prefix of the names of columns that come from the target (shadow) model.
const Target = "target."

// Earlier is the prefix of the names of the columns that [Policy.Earlier] asks for.
const Earlier = "earlier."

// Shape describes an environment and its rollouts to an objective.
type Shape struct {
	Inputs, Outputs int // numbers of inputs and outputs of a plain policy network
	// Continuous is true if an action is a real number. The two outputs are then the mean and the log standard
	// deviation of a Gaussian.
	Continuous bool
	Steps      int // steps per environment in a rollout
	Horizon    int // length of every episode; 0 if lengths vary
	Replay     int // number of earlier rollouts in the replay buffer; batches then have the column age
	Group      int // number of consecutive episodes or responses that share a start
}

// Batch returns the current batch, so that an environment can add columns to it.
func (l *Loss) Batch() *Batch { return &l.batch }

// ColumnNames returns the names of the batch's columns, in the order in which they were added.
func (b *Batch) ColumnNames() []string {
	names := make([]string, len(b.columns))
	for i, c := range b.columns {
		names[i] = c.name
	}
	return names
}

// Tape returns the tape that holds the batch's columns.
func (b *Batch) Tape() *tape.Tape { return &b.tape }

// Moment returns the identity of the batch, as set by [Loss.At].
func (b *Batch) Moment() Moment { return b.moment }

// Put adds a column, or replaces the one of that name.
func (b *Batch) Put(name string, v tape.Value) {
	if b.Has(name) {
		b.Set(name, v)
		return
	}
	b.columns = append(b.columns, column{name, v})
}

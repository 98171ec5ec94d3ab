package objective

import (
	"tributary/measure"
	"tributary/optim"
	"tributary/tape"
)

// Features is the name of the column that holds the input of the model's last layer, with one row per example, followed
// by one per copy of an example. In a job without a model it holds the data's features.
const Features = "features"

// Problem is the part of a [Def] that describes an objective other than a classification loss: a multi-player game,
// graph learning or a decision problem.
type Problem struct {
	// Features is true if the formula reads the column [Features], whose width [Width] returns.
	Features bool
	// Alone is true if the objective's own tensors are the only parameters, so model.kind is none.
	Alone bool
	// Game is true if the gradient combines the gradients of several players, and the value is not a loss.
	Game bool
	// Rival is the name prefix of the tensors of a second player, which maximises the formula through
	// [tape.Value.Reverse]. These tensors must be the last of the objective's own.
	Rival string
	// Strategies is true if the objective's tensors must remain probability distributions.
	Strategies bool
	// Data, Rule, Schedule, Rate and Steps are the defaults for a job that does not set them. A zero value keeps the
	// general default.
	Data, Rule, Schedule string
	Rate                 float64
	Steps                uint64
	// Check validates the combination of hyperparameters, after each one has passed its range check.
	Check func(v optim.Values) error
	// Measures are reported instead of accuracy and test loss. Judge returns their values for a batch.
	Measures []measure.Measure
	Judge    func(b *Batch) []float64
	// Graph returns the learned adjacency matrix: element (i, j) is the effect of data column i on data column j.
	Graph func(b *Batch) tape.Value
}

// Residual measures how far a game is from an equilibrium: ‖z − P(z − V(z))‖, where V is the players' joint gradient
// and P the projection onto their feasible sets.
var Residual = measure.Measure{Name: "residual", Title: "residual", Better: measure.Lower}

// Sees sets the width of the column [Features]. Call it before [Def.Own].
func (l *Loss) Sees(width int) { l.batch.Hyper[Features] = width }

// Width returns the width of the column [Features], which [Loss.Sees] stored in v. It is for use in [Def.Own].
func Width(v optim.Values) int {
	n, _ := v[Features].(int)
	return max(1, n)
}

// Evaluate returns the values of [Problem.Measures] for the current batch.
func (l *Loss) Evaluate() []float64 { return l.Judge(&l.batch) }

// Effects returns the adjacency matrix that [Problem.Graph] computes for the current batch, in row-major order.
func (l *Loss) Effects() []float64 { return l.Graph(&l.batch).Data() }

// Stage is the progress of training at a batch. The zero value means evaluation, which uses the formula as it is at the
// end of training.
type Stage struct {
	Update, Updates uint64 // number of the current update, from 1, and the total number
	Probe           bool   // the gradient serves only to find a worse point nearby; see [optim.Spec.Probes]
}

// done is the share of the updates before the batch.
func (s Stage) done() float64 {
	if s.Update == 0 {
		return 1
	}
	return float64(s.Update-1) / float64(s.Updates)
}

// identity is the matrix of n×n.
func (b *Batch) identity(n int) tape.Value {
	return b.tape.Full(n, 1, 1).ScatterCols(b.every(0, 1, n), n)
}

// frobenius is the root of the sum of all squares.
func frobenius(v tape.Value) tape.Value { return v.Mul(v).Sum().Sqrt() }

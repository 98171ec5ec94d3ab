package objective

import (
	"tributary/measure"
	"tributary/optim"
	"tributary/tape"
)

// Features is the column with the input of the model's last layer: a row for each example, then
// for each copy. Without a model it has the data's own columns.
const Features = "features"

// Problem is what an objective declares if it is more than a classifier's loss: a game, a graph
// or a decision.
type Problem struct {
	// Features says that the formula has the column [Features]; [Width] is its width.
	Features bool
	// Alone says that its own tensors are all parameters: model.kind is none.
	Alone bool
	// Game says that its gradient is the field of several players, and its value no loss.
	Game bool
	// Rival begins the names of the tensors, the last of its own, of a second player that
	// maximises the formula: it takes them through [tape.Value.Reverse].
	Rival string
	// Strategies says that its tensors must stay probability distributions.
	Strategies bool
	// Data, Rule, Schedule, Rate and Steps are what a job gets that names none; zero: as for any job.
	Data, Rule, Schedule string
	Rate                 float64
	Steps                uint64
	// Check says what is wrong with hyper-parameters that are each in range.
	Check func(v optim.Values) error
	// Measures take the place of accuracy and test loss; Judge returns their values for a batch.
	Measures []measure.Measure
	Judge    func(b *Batch) []float64
	// Graph returns the effect of each column of the data (row) on each other one (column).
	Graph func(b *Batch) tape.Value
}

// Residual is how far a game is from an equilibrium: ‖z − P(z − V(z))‖ for the field V and the
// projection P onto the players' sets.
var Residual = measure.Measure{Name: "residual", Title: "residual", Better: measure.Lower}

// Sees tells the objective the width of [Features], before its tensors are asked for.
func (l *Loss) Sees(width int) { l.batch.Hyper[Features] = width }

// Width is that of [Features], for [Def.Own].
func Width(v optim.Values) int {
	n, _ := v[Features].(int)
	return max(1, n)
}

// Judged are the values of [Problem.Measures] for the batch.
func (l *Loss) Judged() []float64 { return l.Judge(&l.batch) }

// Effects is [Problem.Graph] for the batch, row by row.
func (l *Loss) Effects() []float64 { return l.Graph(&l.batch).Data() }

// Stage is how far training has come at a batch. The zero value is an evaluation, which sees
// the formula as it is at the end.
type Stage struct {
	Update, Updates uint64 // from 1, of so many
	Probe           bool   // the gradient only seeks a worse point nearby: [optim.Spec.Probes]
}

// done is the share of the updates before the batch.
func (s Stage) done() float64 {
	if s.Update == 0 {
		return 1
	}
	return float64(s.Update-1) / float64(s.Updates)
}

// identity is the matrix of n×n.
func (b *Batch) identity(n int) tape.Value { return b.tape.Full(n, 1, 1).Place(b.every(0, 1, n), n) }

// frobenius is the root of the sum of all squares.
func frobenius(v tape.Value) tape.Value { return v.Mul(v).Sum().Sqrt() }

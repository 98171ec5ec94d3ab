package objective

import (
	"tributary/measure"
	"tributary/optim"
	"tributary/tape"
)

// What objectives have in common that learn which columns of the data drive which.

// graphHypers come after an objective's own.
func graphHypers(own ...optim.Hyper) []optim.Hyper {
	return append(own, number("threshold", 0.3, 0, inf, "least effect that is an edge"),
		optim.Hyper{Name: "standardize", Default: false, Doc: "divide each column by its deviation in the batch: for columns of different units, at the price of less certain directions"})
}

// graphProblem returns the problem of learning a causal graph, whose edges are the entries of the effects matrix above
// a threshold. rate is the learning rate.
func graphProblem(rate float64, effects func(b *Batch) tape.Value) Problem {
	edges := func(b *Batch) tape.Value {
		return effects(b).Abs().Step(b.Float("threshold"))
	}
	return Problem{Features: true, Alone: true, Data: "causes", Rule: "adam", Schedule: "cosine", Rate: rate, Steps: 3000,
		Measures: []measure.Measure{measure.TestLoss, {Name: "edges", Title: "graph", Unit: "edges", Better: measure.Lower}},
		Judge: func(b *Batch) []float64 {
			return []float64{b.unexplained(effects(b)).Mean().Float(), edges(b).Sum().Float()}
		},
		Graph: func(b *Batch) tape.Value { return effects(b).Mul(edges(b)) }}
}

// Covariance is the name of the column with the data's covariance matrix. Objectives that learn a graph accept it
// instead of [Features].
const Covariance = "covariance"

// unexplained is the mean square of each column, less what the others explain by the effects w.
func (b *Batch) unexplained(w tape.Value) tape.Value {
	rest := b.identity(w.Rows()).Sub(w)
	if b.Has(Covariance) {
		return rest.Mul(b.Get(Covariance).Dot(rest)).SumCols()
	}
	squares := func(x tape.Value) tape.Value { return x.Mul(x).SumCols().Scale(1 / float64(x.Rows())) }
	x := b.Get(Features).Detach()
	if b.Hyper.Bool("standardize") {
		x = x.Div(squares(x).Plus(1e-100).Sqrt())
	}
	return squares(x.Dot(rest))
}

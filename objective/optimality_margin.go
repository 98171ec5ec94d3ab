package objective

import (
	"tributary/measure"
	"tributary/tape"
)

// ReducedCosts is the name of the column that holds the matrix M of each example's linear program, in row-major order.
// For costs c, M·c are the reduced costs of the variables outside the optimal basis.
const ReducedCosts = "reduced_costs"

func init() {
	Register(Def{
		Name:  "optimality_margin",
		Doc:   "predicts the costs of a linear program from its optimal decisions, without solving one",
		Paper: "Sun et al., ICML 2023, arXiv:2301.11260; liushangnoname/Maximum-Optimality-Margin Algorithm/OnlineMethod.py",
		Formula: `The scores are the predicted costs c. With the reduced costs m = M·c of the variables outside the optimal basis,

    Σ (1 − m_j)₊`,
		Notes:   []string{"A decision is optimal if no m_j is negative. Weight decay gives the paper's offline form; examples/search/margins.go shows how to make M."},
		Columns: []string{ReducedCosts}, Flat: true,
		Problem: Problem{Data: "knapsacks",
			Measures: []measure.Measure{{Name: "optimal", Title: "optimal decisions", Unit: measure.Percent, Better: measure.Higher}, measure.TestLoss},
			Judge: func(b *Batch) []float64 {
				return []float64{1 - b.shortOf(0).Step(0).Mean().Float(), b.shortOf(1).Mean().Float()}
			}},
		Loss: func(b *Batch) tape.Value { return b.shortOf(1) },
	})
}

// shortOf is by how much the reduced costs of each example miss a margin, together.
func (b *Batch) shortOf(margin float64) tape.Value {
	c, m := b.Get("logits"), b.Get(ReducedCosts)
	sum := b.tape.Full(c.Rows(), 1, 0)
	for at := 0; at+c.Cols() <= m.Cols(); at += c.Cols() {
		sum = sum.Add(m.Columns(at, at+c.Cols()).Mul(c).SumRows().Neg().Above(-margin))
	}
	return sum
}

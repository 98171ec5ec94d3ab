package objective

import (
	"fmt"
	"math"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "saddle",
		Doc:   "a bilinear zero-sum game, on which gradient descent-ascent diverges",
		Paper: "von Neumann, Mathematische Annalen 100, 1928",
		Formula: `x minimises and y maximises

    xᵀ·A·y`,
		Notes: []string{
			"Without matrix, A is diagonal and falls from 1 to smallest by equal factors. With optimizer.project: simplex it is a matrix game.",
			"The value of a step is the length of the field.",
		},
		Hypers: []optim.Hyper{
			{Name: "rows", Default: 10, Min: 1, Max: 1 << 10, Doc: "of A: the length of x"},
			{Name: "matrix", Default: optim.List{}, Min: -inf, Max: inf, Doc: "A, row by row"},
			number("smallest", 0.05, 0, 1, "singular value of A without matrix"),
		},
		Problem: Problem{Alone: true, Game: true, Rival: "y", Data: "none", Rule: "aog", Rate: 0.4, Check: func(v optim.Values) error {
			if n := len(v.List("matrix")); n%v.Int("rows") != 0 {
				return fmt.Errorf("matrix has %d numbers, which do not fill %d rows: set rows", n, v.Int("rows"))
			}
			return nil
		}},
		Unweighted: true,
		Own: func(v optim.Values, _ int) []layout.Tensor {
			rows, cols := v.Int("rows"), len(v.List("matrix"))/v.Int("rows")
			if cols == 0 {
				cols = rows
			}
			return []layout.Tensor{own("x", 1, 1, rows), own("y", 1, 1, cols)}
		},
		Loss: func(b *Batch) tape.Value {
			x, y := b.Get("x"), b.Get("y").Reverse(1)
			a := b.tape.Full(x.Cols(), y.Cols(), 0)
			if n := x.Cols(); copy(a.Data(), b.Hyper.List("matrix")) == 0 {
				for i := range n {
					a.Data()[i*n+i] = math.Pow(b.Float("smallest"), float64(i)/float64(max(1, n-1)))
				}
			}
			xa := x.Dot(a)
			return steered(frobenius(xa.ConcatCols(y.Dot(a.T()))), xa.Mul(y).Sum())
		},
	})
}

package decide

import (
	"fmt"
	"slices"

	"gonum.org/v1/gonum/mat"
)

// Margins returns the matrix M that the objective optimality_margin needs for the linear program min cᵀx, A·x = b, x ≥
// 0 with the given optimal basis. M·c are the reduced costs of the non-basic variables, in index order.
//
// Sun et al., "Maximum Optimality Margin", ICML 2023, arXiv:2301.11260.
func Margins(a *mat.Dense, basis []int) (*mat.Dense, error) {
	rows, n := a.Dims()
	if len(basis) != rows || rows >= n {
		return nil, fmt.Errorf("a basis of %d of %d variables for %d constraints: want one for each constraint, and more variables", len(basis), n, rows)
	}
	basic, tableau := mat.NewDense(rows, rows, nil), new(mat.Dense)
	for k, j := range basis {
		basic.SetCol(k, mat.Col(nil, j, a))
	}
	if err := tableau.Solve(basic, a); err != nil {
		return nil, fmt.Errorf("columns %v are no basis: %w", basis, err)
	}
	var m []float64
	for j := range n {
		if row := make([]float64, n); !slices.Contains(basis, j) {
			for k, i := range basis {
				row[i] = -tableau.At(k, j)
			}
			row[j] = 1
			m = append(m, row...)
		}
	}
	return mat.NewDense(n-rows, n, m), nil
}

// Perceptron applies one perceptron update to theta, which predicts the costs theta·z of a linear program from the
// features z. m is the program's [Margins] matrix. The update raises each reduced cost that is below margin.
func Perceptron(theta, m *mat.Dense, z []float64, margin float64) {
	features, reduced := mat.NewVecDense(len(z), z), new(mat.Dense)
	reduced.Product(m, theta, features)
	for j, r := range reduced.RawMatrix().Data {
		if r < margin {
			theta.RankOne(theta, 1, m.RowView(j), features)
		}
	}
}

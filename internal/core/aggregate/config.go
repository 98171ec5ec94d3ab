package aggregate

import (
	"math"
	"slices"

	"tributary/internal/base/portable"
	"tributary/internal/base/solve"
	"tributary/optim"
)

// configLengths are the ways to choose the length of ConFIG's result.
var configLengths = []string{"projection", "min", "max", "harmonic", "arithmetic", "geometric", "rank"}

func init() {
	Register(Def{
		Name:    "config",
		Doc:     "the direction at the same angle to every gradient, which conflicts with none",
		Paper:   "Liu, Chu and Thuerey, ConFIG, ICLR 2025, arXiv:2408.11104",
		Formula: aboutConfig.formula,
		Notes:   aboutConfig.notes,
		By:      ByUniform,
		Hypers: []optim.Hyper{
			preference,
			{Name: "length", Default: "projection", Choices: configLengths,
				Doc: "the sum of projections, or the sum of cosines times this mean of the norms, or the norm of one rank"},
			{Name: "rank", Default: 0.0, Max: 1e9, Doc: "whose norm, for length: rank"},
		},
		New: func(v Values) (Solver, error) {
			prefer, err := v.byRank("config", "preference")
			return &solver{Spec{Name: "config", By: v.By, Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				g := k.gram()
				y := configDirection(g, k.shares(prefer))
				norm := math.Sqrt(g.Quad(y))
				if !(norm > 0) {
					return
				}
				length := configLength(k, g, g.Times(y), norm, v.String("length"), int(v.Float("rank")))
				for i := range y {
					k.Weights[i] = float64(y[i] / norm * length)
				}
			}}, err
		},
	})
	Register(Def{
		Name:    "config_pair",
		Doc:     "config of exactly two gradients, from the parts of each that are orthogonal to the other",
		Paper:   "Liu, Chu and Thuerey, ConFIG, ICLR 2025, arXiv:2408.11104",
		Formula: aboutConfig.formula,
		Notes:   aboutConfig.notes,
		New: func(v Values) (Solver, error) {
			var err error
			if v.Ranks != 2 {
				err = &optim.HyperError{Rule: "config_pair", Text: "config_pair combines 2 ranks: take config for more"}
			}
			return &solver{Spec{Name: "config_pair", Passes: []Pass{{Sums: Dots}}}, configPair}, err
		},
	})
}

// configCut is the fraction of the largest eigenvalue below which an eigenvalue counts as zero, in the Gram matrix of
// the contributions scaled to length 1.
const configCut = 1e-12

// configDirection is the y for which Σ yᵢ·gᵢ has products with the contributions,
// at length 1, in proportion to u.
func configDirection(g solve.Matrix, u []float64) []float64 {
	unit, inverse := solve.NewMatrix(len(g)), make([]float64, len(g))
	for i := range g {
		if g[i][i] > 0 {
			inverse[i] = 1 / math.Sqrt(g[i][i])
		}
	}
	for i := range g {
		for j := range g {
			unit[i][j] = float64(g[i][j] * inverse[i] * inverse[j])
		}
	}
	y := solve.PseudoInverse(unit, u, configCut)
	for i := range y {
		y[i] = float64(y[i] * inverse[i])
	}
	return y
}

// configLength is the length of the result. along has the products of the
// contributions with a vector of the given norm.
func configLength(k *Step, g solve.Matrix, along []float64, norm float64, mode string, rank int) float64 {
	if mode == "projection" {
		return solve.Sum(along) / norm
	}
	cosines, norms := 0.0, make([]float64, len(g))
	for i := range g {
		if norms[i] = math.Sqrt(g[i][i]); norms[i] > 0 {
			cosines += along[i] / norms[i] / norm
		}
	}
	n, mean := float64(len(norms)), 0.0
	switch mode {
	case "min":
		mean = slices.Min(norms)
	case "max":
		mean = slices.Max(norms)
	case "arithmetic":
		mean = solve.Sum(norms) / n
	case "harmonic":
		inverse := 0.0
		for _, x := range norms {
			inverse += 1 / x
		}
		mean = n / inverse
	case "geometric":
		logs := 0.0
		for _, x := range norms {
			logs += portable.Log(x)
		}
		mean = portable.Exp(logs / n)
	case "rank":
		for i := range k.M {
			if k.Rows[i].Rank == rank {
				mean = norms[i]
			}
		}
	}
	return float64(mean * cosines)
}

// configPair is unit(g₀ − its part along g₁) + unit(g₁ − its part along g₀), with
// the length of the projections. Contributions that are parallel, opposite or zero
// leave no such parts, and config decides.
func configPair(k *Step) {
	g := k.gram()
	y := make([]float64, k.M)
	for i := range y {
		j := k.M - 1 - i
		left := g[i][i] - float64(g[i][j]*g[i][j]/g[j][j])
		if k.M != 2 || !(left > float64(configCut*g[i][i])) {
			y = configDirection(g, k.shares(nil))
			break
		}
		y[i] += 1 / math.Sqrt(left)
		y[j] -= g[i][j] / g[j][j] / math.Sqrt(left)
	}
	if square := g.Quad(y); square > 0 {
		length := solve.Sum(g.Times(y)) / square
		for i := range y {
			k.Weights[i] = float64(y[i] * length)
		}
	}
}

// aboutConfig documents the rules config, config_pair and m_config.
var aboutConfig = about{
	"The direction x at the same angle to every gradient, x ∝ pinv(U)·u with the gᵢ at length 1 as rows of U, and as long as the sum of the projections on it (Liu, Chu and Thuerey, arXiv:2408.11104). length takes instead the sum of cosines times a mean of the norms. Eigenvalues up to 10⁻¹² of the largest count as 0; that decides what parallel and opposite gradients give. config_pair has the closed form for two ranks. m_config does it with a running average per rank, so that ranks may take turns, and scales as Adam does (algorithm 1): use it with sgd without momentum.",
	[]string{
		"Assumes fewer objectives than parameters, and that no loss is to be favoured for its scale. The length is that of a sum.",
		"By examples uᵢ is the mass; preference multiplies it. The other two have none.",
		"Not against a rank that sends noise: it has the same angle as all others.",
		"Differs (config): Eigenvalues up to 10⁻¹² of the largest count as 0 in both, where the closed form of config_pair would divide 0 by 0.",
	},
}

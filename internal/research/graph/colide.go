package graph

import (
	"errors"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"

	"tributary/internal/research/adam"
	"tributary/objective"
)

// Colide learns a directed acyclic graph by minimising the objective colide as its authors do: on the full data set,
// and with steps that are undone when they leave the objective's domain.
//
// Saboksayr et al., "CoLiDE: Concomitant Linear DAG Estimation", ICLR 2024, arXiv:2310.02895.
type Colide struct {
	Covariance      *mat.Dense
	Heteroscedastic bool
	Lambda, Rate    float64
	Check           int // iterations between convergence tests; 0 disables them
	// W is the weighted adjacency matrix in row-major order. Noise holds one noise level for all variables, or one per
	// variable.
	W, Noise []float64
}

// errDomain: the effects have left the domain of the measure of cycles.
var errDomain = errors.New("colide: the effects have a cycle that no shorter step avoids: is the covariance finite?")

// Fit learns W and Noise, starting from an empty graph. It runs one [Colide.Stage] for each element of s. The final
// stage runs at most last iterations, and each earlier stage at most warm.
func (c *Colide) Fit(s []float64, warm, last int) (err error) {
	d := c.Covariance.RawMatrix().Rows
	c.W, c.Noise = make([]float64, d*d), make([]float64, d)
	for j := range d {
		c.Noise[j] = math.Sqrt(c.Covariance.At(j, j))
	}
	if !c.Heteroscedastic {
		c.Noise = []float64{slices.Min(c.Noise)}
	}
	for i := 0; i < len(s) && err == nil; i++ {
		if i == len(s)-1 {
			warm = last
		}
		err = errDomain
		for rate, bound := c.Rate, s[i]; err == errDomain && rate > 1e-16; rate, bound = rate/2, bound+0.1 {
			err = c.Stage(math.Pow(0.1, float64(i)), bound, rate, warm)
		}
	}
	return err
}

// Stage runs Adam on the objective for at most the given number of iterations, starting from W and Noise. mu and s are
// the objective's hyperparameters. W and Noise change only if Stage succeeds.
func (c *Colide) Stage(mu, s, rate float64, iterations int) error {
	l, err := objective.New(objective.Config{Rule: "colide", Hyper: map[string]any{"stages": 1, "mu": mu, "s": s, "lambda1": c.Lambda, "heteroscedastic": c.Heteroscedastic}})
	if err != nil {
		return err
	}
	d, w, noise := c.Covariance.RawMatrix().Rows, slices.Clone(c.W), c.Noise
	here := func() *objective.Loss {
		l.Begin(nil)
		l.Column("effects", d, d, w)
		l.Column(objective.Covariance, d, d, c.Covariance.RawMatrix().Data)
		l.Column(objective.NoiseLevels, 1, len(noise), noise)
		return l
	}
	outside := func() bool { _, _, inside := objective.Cyclicity(w, d, s); return !inside }
	steps, before := adam.Steps(len(w), 0.99), math.MaxFloat64
	var step []float64
	for i := 1; i <= iterations; i++ {
		for outside() {
			if rate /= 2; i == 1 || s <= 0.9 || rate < 1e-16 {
				return errDomain
			}
			floats.AddScaled(w, -rate, step)
			noise = here().NoiseLevels()
		}
		_, grads := here().Take("effects")
		step = steps(grads[0].Data())
		floats.AddScaled(w, rate, step)
		if noise = here().NoiseLevels(); c.Check > 0 && i%c.Check == 0 {
			value, _ := here().Take()
			if math.Abs(before-value) <= 1e-6*math.Abs(before) {
				break
			}
			before = value
		}
	}
	c.W, c.Noise = w, noise
	return nil
}

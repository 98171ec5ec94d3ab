package main

import (
	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"

	"tributary/internal/research/decide"
)

// margins learns the costs of three suppliers from nothing but which one was chosen.
func margins(r *run) error {
	one, theta, mistakes, rounds := mat.NewDense(1, 3, []float64{1, 1, 1}), mat.NewDense(3, 2, nil), [2]int{}, r.times(1000)
	for t, z := range uniform(seeded(1, 1), rounds, 2, -1, 1) {
		var predicted mat.VecDense
		predicted.MulVec(theta, mat.NewVecDense(2, z))
		chosen := floats.MinIdx([]float64{z[0], z[1], -z[0] - z[1]/2})
		if floats.MinIdx(predicted.RawVector().Data) != chosen {
			mistakes[2*t/rounds]++
		}
		m, err := decide.Margins(one, []int{chosen})
		if err != nil {
			return err
		}
		decide.Perceptron(theta, m, z, 0.05)
	}
	r.say("wrong decisions in the first %d rounds: %d, in the next: %d", rounds/2, mistakes[0], mistakes[1])
	return nil
}

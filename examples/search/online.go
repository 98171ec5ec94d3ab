package main

import (
	"math"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"

	"tributary/search/decide"
)

// online follows a drifting linear relation with optimistic Newton steps.
func online(r *run) error {
	learner, rounds := decide.NewNewton([]float64{0, 0}, 1, 2, 4, 0.25), r.times(1000)
	var moving, still float64
	for t, x := range uniform(seeded(1, 1), rounds, 2, -0.7, 0.7) {
		y := 0.9 * (x[0]*math.Cos(float64(t)/200) + x[1]*math.Sin(float64(t)/200))
		miss := floats.Dot(learner.X, x) - y
		moving, still = moving+miss*miss, still+y*y
		learner.Step(floats.ScaleTo(x, miss, x))
	}
	r.say("squared error over %d rounds %.1f, without learning %.1f", rounds, moving, still)
	return nil
}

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

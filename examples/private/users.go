package main

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"
)

// users is ridge regression on the examples of several users, with the building blocks of
// Ghazi et al., ICML 2023, arXiv:2305.04912. The paper's search over sets of deleted users,
// which its guarantee rests on, is not here.
type users struct {
	x       [][][]float64 // by user and example
	targets [][]float64
	lambda  float64
	center  []float64
}

// minimiser is that of the mean of half the squared errors plus lambda/2·|w − center|², without
// one user; −1 leaves out none.
func (u *users) minimiser(without int) ([]float64, error) {
	d, n := len(u.center), 0.0
	a, b := mat.NewDense(d, d, nil), make([]float64, d)
	for user, rows := range u.x {
		for i := 0; user != without && i < len(rows); i++ {
			x := mat.NewVecDense(d, rows[i])
			a.RankOne(a, 1, x, x)
			floats.AddScaled(b, u.targets[user][i], rows[i])
			n++
		}
	}
	for i := range d {
		a.Set(i, i, a.At(i, i)+n*u.lambda)
	}
	floats.AddScaled(b, n*u.lambda, u.center)
	var w mat.VecDense
	err := w.SolveVec(a, mat.NewVecDense(d, b))
	return w.RawVector().Data, err
}

// release returns the minimiser with normal noise in proportion to its deletion sensitivity,
// the greatest of the distances to the minimisers without one user.
func (u *users) release(multiplier float64, normal []float64) (w, distances []float64, err error) {
	if w, err = u.minimiser(-1); err != nil {
		return nil, nil, err
	}
	for user := range u.x {
		other, err := u.minimiser(user)
		if err != nil {
			return nil, nil, err
		}
		distances = append(distances, floats.Distance(w, other, 2))
	}
	floats.AddScaled(w, multiplier*slices.Max(distances), normal)
	return w, distances, nil
}

// truncatedLaplace turns a uniform number into one from 0 to twice the radius: how many users
// the test before a release may delete.
func truncatedLaplace(epsilon, delta, uniform float64) (x, radius float64) {
	radius = math.Ceil(-math.Log(delta) / epsilon)
	tail := math.Exp(-epsilon*radius) / 2
	return radius + laplace(tail+uniform*(1-2*tail))/epsilon, radius
}

// laplace is the inverse distribution function of the standard Laplace distribution.
func laplace(p float64) float64 { return math.Copysign(math.Log(2*min(p, 1-p)), p-0.5) }

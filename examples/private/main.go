// Command private shows mechanisms of differentially private learning on synthetic data, and
// promises no privacy.
//
//	go run ./examples/private
//
// Its constants are not the papers', and its noise follows from a seed.
package main

import (
	"fmt"
	"log"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/builtin/dataset"
)

// truth are the weights that the regressions look for.
var truth = []float64{1, -2, 0.5}

// overSeeds returns the results of an experiment with the seeds 1 to 3.
func overSeeds(experiment func(k dataset.Random) float64) []float64 {
	return numbers(3, func(i uint64) float64 { return experiment(dataset.NewRandom(i+1, "private")) })
}

func main() {
	fmt.Println("mechanisms only: nothing here is a guarantee of privacy")
	k := dataset.NewRandom(1, "private")
	for _, rounds := range []int{2000, 10000} {
		const seeds = 10
		var switching, leader float64
		for seed := range uint64(seeds) {
			a, b := regrets(rounds, k.With(seed))
			switching, leader = switching+a/seeds, leader+b/seeds
		}
		fmt.Printf("experts, %d rounds: mean regret %.0f, of the noisy leader %.0f\n", rounds, switching, leader)
	}
	showDoubling()
	showGrid()
	f := ftrl{start: make([]float64, len(truth)), lr: 0.01, clip: 1, tree: tree{scale: 2, noise: func(level, node int) []float64 {
		return numbers(len(truth), k.With(uint64(level)).With(uint64(node)).Normal)
	}}}
	w := f.start
	for t := range uint64(2000) {
		x, y := example(k.WithString("stream").With(t))
		floats.Scale(floats.Dot(w, x)-y, x)
		w = f.step(x)
	}
	fmt.Printf("DP-FTRL, 2000 rounds: %.2f from the true weights\n", floats.Distance(w, truth, 2))
	for _, each := range []int{4, 64} {
		w, distances, err := population(50, each, k).release(2, numbers(len(truth), k.Normal))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("50 users of %d examples: deletion sensitivity %.3f, released %.2f from the true weights\n", each, slices.Max(distances), floats.Distance(w, truth, 2))
	}
	m := newOutputPerturbation(2, 1e-5, 1.5e-4, k.Float64(0))
	w, err := m.release(population(20000, 16, k), numbers(len(truth), k.Normal))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("20000 users of 16 examples, ε = 2: the test passed; noise %.2f, released %.1f from the true weights\n", m.sigma, floats.Distance(w, truth, 2))
}

// regrets are those among 16 experts of which one is perfect: of switching rarely, and of
// following the leader by noisy sums. Both spread the same budget over what they release.
func regrets(rounds int, k dataset.Random) (switching, leader float64) {
	const n, budget, switches = 16, 2.0, 4
	sums := tree{scale: n * math.Ceil(math.Log2(float64(rounds))) / budget, noise: func(level, node int) []float64 {
		return laplaceNoise(n, k.With(uint64(level)).With(uint64(node)))
	}}
	losses, leaders := make([][]float64, rounds), []int{0}
	for t := range losses {
		k := k.WithString("losses").With(uint64(t))
		losses[t] = append(numbers(n-1, func(i uint64) float64 { return float64(k.IntN(i, 2)) }), 0)
		leaders = append(leaders, floats.MinIdx(sums.add(losses[t])))
	}
	followed, _ := newExperts(rounds, switches, 0, budget, laplaceNoise, k).play(losses)
	return regret(losses, followed), regret(losses, leaders)
}

func population(n, each int, k dataset.Random) *users {
	u := &users{x: make([][][]float64, n), targets: make([][]float64, n), lambda: 0.001, center: make([]float64, len(truth))}
	for i := range n * each {
		x, y := example(k.WithString("users").With(uint64(i)))
		u.x[i%n], u.targets[i%n] = append(u.x[i%n], x), append(u.targets[i%n], y)
	}
	return u
}

func example(k dataset.Random) (x []float64, y float64) {
	x = numbers(len(truth), k.Normal)
	return x, floats.Dot(x, truth) + k.WithString("error").Normal(0)
}

func numbers(n int, draw func(i uint64) float64) []float64 {
	x := make([]float64, n)
	for i := range x {
		x[i] = draw(uint64(i))
	}
	return x
}

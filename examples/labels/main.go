// Command labels chooses which examples to label next, by direct acquisition optimisation
// (active learning).
//
//	go run ./examples/labels
//
// Zhao, Jiang and Chen, arXiv:2402.06045, recalled: its listing could not be read again.
package main

import (
	"fmt"
	"log"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/internal/builtin/dataset"
)

const (
	classes, dim         = 4, 4
	poolSize, sampleSize = 60, 30
	labels               = 16 // at the end; one of each class at the start
	seeds                = 10
)

// How the next example is chosen.
const (
	random = "at random"
	fitted = "by risk, clusters of the pool as the surrogate"
	oracle = "by risk, true labels as the surrogate"
)

func main() {
	fmt.Printf("test accuracy with %d labels, %d seeds\n", labels, seeds)
	for _, how := range []string{random, fitted, oracle} {
		var all []float64
		for seed := range uint64(seeds) {
			accuracy, err := learn(how, dataset.NewRandom(seed, "labels"))
			if err != nil {
				log.Fatal(err)
			}
			all = append(all, 100*accuracy)
		}
		mean, deviation := stat.MeanStdDev(all, nil)
		fmt.Printf("%.0f ± %.0f %%  %s\n", mean, deviation, how)
	}
}

// learn buys one label after the other and returns the test accuracy.
func learn(how string, k dataset.Random) (float64, error) {
	m := &softmax{classes: classes, dim: dim, damping: 0.05}
	labelled, pool, test := m.clouds(classes, k.With(0)), m.clouds(poolSize, k.With(1)), m.clouds(1000, k.With(2))
	for len(labelled.x) < labels {
		k := k.With(uint64(len(labelled.x)))
		next := k.IntN(0, len(pool.x))
		if how != random {
			theta, guessed := m.fit(labelled), pool
			if how == fitted {
				guessed.targets = labelled.clusters(pool.x)
			}
			risks, err := m.risksAfter(theta, labelled, guessed, m.draw(theta, guessed, k), false)
			if err != nil {
				return 0, err
			}
			next = floats.MinIdx(risks)
		}
		labelled = examples{append(labelled.x, pool.x[next]), append(labelled.targets, pool.targets[next])}
		pool = examples{slices.Delete(pool.x, next, next+1), slices.Delete(pool.targets, next, next+1)}
	}
	logp, _ := m.logp(m.fit(labelled), test.x)
	right := 0.0
	for i, y := range test.targets {
		right += y[floats.MaxIdx(logp.Data()[i*classes:(i+1)*classes])]
	}
	return right / float64(len(test.x)), nil
}

// clouds are normal, one for each class, around points on a circle.
func (m *softmax) clouds(n int, k dataset.Random) (all examples) {
	for i := range n {
		x := make([]float64, dim)
		x[0], x[1] = math.Sincos(2 * math.Pi * float64(i) / classes)
		for j := range x {
			x[j] = 2*x[j] + k.Normal(uint64(i*dim+j))
		}
		all = examples{append(all.x, x), append(all.targets, m.label(i%classes))}
	}
	return all
}

// fit descends the loss, with the damping as weight decay.
func (m *softmax) fit(labelled examples) []float64 {
	const rate = 0.5
	theta := make([]float64, classes*(dim+1))
	for range 100 {
		g := m.gradient(theta, labelled)
		floats.Scale(1-rate*m.damping, theta)
		floats.AddScaled(theta, -rate, g)
	}
	return theta
}

// draw samples the pool in proportion to the expected losses.
func (m *softmax) draw(theta []float64, pool examples, k dataset.Random) examples {
	losses, sums := make([]float64, len(pool.x)), make([]float64, len(pool.x))
	for i := range losses {
		losses[i] = m.risk(theta, examples{pool.x[i : i+1], pool.targets[i : i+1]})
	}
	drawn, q := make([]int, sampleSize), make([]float64, sampleSize)
	for i := range drawn {
		total := floats.CumSum(sums, losses)[len(sums)-1]
		at, _ := slices.BinarySearch(sums, total*(1-k.Float64(uint64(i))))
		drawn[i], q[i], losses[at] = at, losses[at]/total, 0
	}
	return pool.sample(drawn, q)
}

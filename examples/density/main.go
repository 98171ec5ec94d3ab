// Command density fits the mean θ of the unnormalised Gaussian exp(θx − x²/2) with the objectives
// meco and nce, and counts their steps.
package main

import (
	"fmt"
	"log"
	"math"
	"slices"

	"gonum.org/v1/gonum/stat"

	"tributary/internal/builtin/dataset"
	"tributary/objective"
)

const (
	mean, spread    = 4, 2.5 // of the data; of the noise, around 0
	each, steps     = 64, 1000
	tuneSeed, seeds = 100, 5
)

// constants name what each objective keeps beside θ.
var constants = map[string]string{"meco": "log_u", "nce": "constant"}

func main() {
	for _, name := range []string{"nce", "meco"} {
		l, err := objective.New(objective.Config{Rule: name})
		if err != nil {
			log.Fatal(err)
		}
		rate, least := 0.0, math.MaxInt
		for _, r := range []float64{0.003, 0.01, 0.03, 0.1, 0.3, 1, 3} {
			if n := settle(l, r, tuneSeed); n < least {
				rate, least = r, n
			}
		}
		var counts [seeds]float64
		for i := range counts {
			counts[i] = float64(settle(l, rate, uint64(i+1)))
		}
		m, deviation := stat.MeanStdDev(counts[:], nil)
		fmt.Printf("%-4s  %.0f ± %.0f steps until θ stays within 10 %% (rate %v)\n", name, m, deviation, rate)
	}
}

// settle descends from θ = 0, and returns the last step after which θ is off by more than a tenth.
func settle(l *objective.Loss, rate float64, seed uint64) (last int) {
	labels, own := slices.Repeat([]int{0, 1}, each), constants[l.Name] // noise, data
	x, logits, logQ := make([]float64, 2*each), make([]float64, 4*each), make([]float64, 2*each)
	var theta, constant float64
	for step := 1; step <= steps; step++ {
		k := dataset.NewRandom(seed, "density").With(uint64(step))
		for i, label := range labels {
			z := k.Normal(uint64(i))
			x[i] = [2]float64{spread * z, mean + z}[label]
			logits[2*i+1] = theta*x[i] - x[i]*x[i]/2
			logQ[i] = -x[i]*x[i]/(2*spread*spread) - math.Log(spread*math.Sqrt(2*math.Pi))
		}
		l.Begin(labels)
		l.Column("logits", len(x), 2, logits)
		l.Column("log_density", len(x), 1, logQ)
		l.Column(own, 1, 1, []float64{constant})
		_, grads := l.Take("logits", own)
		for i := range x {
			theta -= rate * grads[0].Data()[2*i+1] * x[i]
		}
		constant = l.Value(own).Float() - rate*grads[1].Float() // meco sets it, nce has a gradient
		if !(math.Abs(theta-mean) <= 0.1*mean) {
			last = step
		}
	}
	return last
}

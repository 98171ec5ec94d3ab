// Command learned trains the network of a learned update rule by evolution strategies, on
// short trainings of a small classifier of digits. It writes the weights, and prints the
// settings of a job that takes them.
//
//	go run ./examples/learned [-rule learned|mu_lo|l2o_pa] [-mup] weights.json
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"os"

	"go.yaml.in/yaml/v3"

	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/layout"
	"tributary/optim"
)

const (
	steps, batch = 40, 32
	sigma        = 0.05 // deviation of the trials
	rate         = 0.02 // of the weights' own steps
)

func main() {
	name := flag.String("rule", "learned", "learned, mu_lo or l2o_pa")
	mup := flag.Bool("mup", false, "with -rule mu_lo, learn on a model in the maximal update parametrisation (model.kind mup)")
	flag.Parse()
	if *mup && *name != "mu_lo" {
		log.Fatal("-mup needs -rule mu_lo")
	} else if *mup {
		rules["mu_lo"].model.Kind, rules["mu_lo"].hyper = "mup", "{features: momenta, step: 0.1, hidden: fc2.weight, scale: 1}"
	}
	r, ok := rules[*name]
	if !ok || flag.NArg() != 1 {
		log.Fatal("want [-rule learned|mu_lo|l2o_pa] and the name of a file for the weights")
	}
	before, after, weights, err := learn(r, 100, 8, func(generation int, loss float64) {
		fmt.Printf("generation %3d  loss %.3f\n", generation, loss)
	})
	if err != nil {
		log.Fatal(err)
	}
	b, err := json.Marshal(r.named(weights))
	if err == nil {
		err = os.WriteFile(flag.Arg(0), b, 0o644)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("mean loss of %d steps on new seeds: %.3f, before %.3f\n", steps, after, before)
	fmt.Printf("for a job: --set optimizer.rule=%s --set 'optimizer.hyper=%s' --set optimizer.hyper.weights=@%s\n", r.name, r.hyper, flag.Arg(0))
}

// learn improves weights over some generations of pairs of trials. It returns the loss on
// seeds that it has not learned on, before and after.
func learn(r *rule, generations, pairs int, show func(generation int, loss float64)) (before, after float64, weights []float64, err error) {
	set, err := dataset.Source{Name: "digits"}.Load(1)
	if err != nil {
		return 0, 0, nil, err
	}
	t := &trial{r, set.Train}
	w := r.start()
	if before, err = t.mean(w); err != nil {
		return 0, 0, nil, err
	}
	random := rand.New(rand.NewPCG(1, 2))
	m, v := make([]float64, len(w)), make([]float64, len(w))
	for generation := range generations {
		grad, sum := make([]float64, len(w)), 0.0
		for range pairs {
			noise := make([]float64, len(w))
			for i := range noise {
				noise[i] = random.NormFloat64()
			}
			seed := random.Uint64()
			var loss [2]float64
			for side, sign := range []float64{1, -1} {
				if loss[side], err = t.run(moved(w, noise, sign*sigma), seed); err != nil {
					return 0, 0, nil, err
				}
				sum += loss[side] / float64(2*pairs)
			}
			for i, z := range noise {
				grad[i] += (loss[0] - loss[1]) / (2 * sigma) * z / float64(pairs)
			}
		}
		for i, g := range grad { // Adam
			m[i], v[i] = 0.9*m[i]+0.1*g, 0.99*v[i]+0.01*g*g
			n := float64(generation + 1)
			w[i] -= rate * m[i] / (1 - math.Pow(0.9, n)) / (math.Sqrt(v[i]/(1-math.Pow(0.99, n))) + 1e-8)
		}
		show(generation+1, sum)
	}
	after, err = t.mean(w)
	return before, after, w, err
}

func moved(w, noise []float64, by float64) []float64 {
	out := make([]float64, len(w))
	for i := range w {
		out[i] = w[i] + by*noise[i]
	}
	return out
}

// trial trains a classifier with given weights of the rule.
type trial struct {
	*rule
	data *dataset.Examples
}

// mean is the loss over a few seeds.
func (t *trial) mean(w []float64) (sum float64, err error) {
	const seeds = 8
	for seed := range uint64(seeds) {
		loss, err := t.run(w, seed)
		if err != nil {
			return 0, err
		}
		sum += loss / seeds
	}
	return sum, nil
}

// run returns the mean loss of a training.
func (t *trial) run(w []float64, seed uint64) (float64, error) {
	hyper := map[string]any{"weights": t.named(w)}
	if err := yaml.Unmarshal([]byte(t.hyper), &hyper); err != nil {
		return 0, err
	}
	rule, err := optim.New[float32](t.name, hyper)
	if err != nil {
		return 0, err
	}
	m, err := train.NewModel(t.model, train.Shape(t.data.Shape()))
	if err != nil {
		return 0, err
	}
	l, err := layout.New(m.Tensors(), 0)
	if err != nil {
		return 0, err
	}
	params := make([]float32, l.P)
	l.InitParams(seed, layout.Range{Hi: l.P}, params)
	r := optim.NewRunner(rule, l, params, optim.RunnerOptions{})
	sampler := train.NewSampler(t.data.N, 1, seed)
	x, y, grad := make([]float32, batch*t.data.Dim), make([]int32, batch), make([]float32, l.P)
	var indices []int
	sum := 0.0
	for step := range steps {
		indices, _ = sampler.Batch(indices[:0], 0, uint64(step), batch)
		t.data.Gather(indices, x, y)
		loss, _ := m.Grad(r.Params(), x, y, batch, grad)
		sum += loss / steps
		in := optim.Input[float32]{LR: 1, Examples: batch}
		in.G[optim.Grad] = grad
		r.Step(in)
	}
	return sum, nil
}

// Command papers tries the claims of claims.yaml, which need a measure that jobs do not report
// or one job after another.
//
//	go run ./examples/papers [NAME…]
package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"gonum.org/v1/gonum/stat"

	"tributary/checkpoint"
	"tributary/job/jobfile"
	"tributary/layout"
	"tributary/worker"
)

var (
	//go:embed digits.yaml
	baseJob []byte
	//go:embed claims.yaml
	claimsFile []byte
)

// Each variant takes the rate that is best with tuneSeed, and is measured with seeds from 1.
const tuneSeed, seeds = 100, 5

var rates = []float64{0.003, 0.01, 0.03}

// claim compares variants of a job by one of the measures.
type claim struct {
	Name, Measure string
	Set           []string // for all jobs
	// First, if given, is set in a job that runs before. MODEL in Then stands for its model's file.
	First, Then []string
	Variants    []variant
}

type variant struct {
	Name      string
	Set, Then []string
}

func main() {
	var claims []claim
	if err := yaml.Unmarshal(claimsFile, &claims); err != nil {
		log.Fatal(err)
	}
	for _, name := range os.Args[1:] {
		if !slices.ContainsFunc(claims, func(c claim) bool { return c.Name == name }) {
			log.Fatalf("examples/papers/claims.yaml has no claim %q", name)
		}
	}
	for _, c := range claims {
		if len(os.Args) > 1 && !slices.Contains(os.Args, c.Name) {
			continue
		}
		fmt.Printf("%s: %s\n", c.Name, c.Measure)
		for _, v := range c.Variants {
			if err := c.report(v); err != nil {
				log.Fatalf("%s, %s: %v", c.Name, v.Name, err)
			}
		}
	}
}

// report tunes a variant and prints how it does.
func (c *claim) report(v variant) error {
	rate, best := rates[0], math.Inf(-1)
	for _, r := range rates {
		x, _, err := c.run(v, r, tuneSeed)
		if err != nil {
			return err
		}
		if x *= measures[c.Measure].sign; x > best {
			rate, best = r, x
		}
	}
	var values, accuracies [seeds]float64
	for i := range seeds {
		var err error
		if values[i], accuracies[i], err = c.run(v, rate, i+1); err != nil {
			return err
		}
	}
	mean, deviation := stat.MeanStdDev(values[:], nil)
	fmt.Printf("  %-24s %.3f ± %.3f  (rate %v, accuracy %.3f)\n", v.Name, mean, deviation, rate, stat.Mean(accuracies[:], nil))
	return nil
}

// run trains a variant and measures the model.
func (c *claim) run(v variant, rate float64, seed int) (value, accuracy float64, err error) {
	dir, err := os.MkdirTemp("", "papers-")
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	file := filepath.Join(dir, "model.safetensors")
	sets := slices.Concat([]string{"steps=300", fmt.Sprint("seed=", seed), fmt.Sprint("optimizer.hyper.lr=", rate)}, c.Set, v.Set)
	if c.First != nil {
		m, err := trainWith(slices.Concat(sets, c.First))
		if err == nil {
			err = m.save(file)
		}
		if err != nil {
			return 0, 0, err
		}
	}
	for _, set := range slices.Concat(c.Then, v.Then) {
		sets = append(sets, strings.NewReplacer("MODEL", file, "RATE", fmt.Sprint(rate)).Replace(set))
	}
	m, err := trainWith(sets)
	if err != nil {
		return 0, 0, err
	}
	return measures[c.Measure].of(m), m.accuracy(), nil
}

// trainWith runs the base job with assignments as ps up --set takes them.
func trainWith(sets []string) (*trained, error) {
	s, err := jobfile.Parse(baseJob)
	for i := 0; err == nil && i < len(sets); i++ {
		err = jobfile.Set(s, sets[i])
	}
	if err != nil {
		return nil, err
	}
	m := &trained{}
	if m.Task, err = worker.NewTask(s); err != nil {
		return nil, err
	}
	if m.params, err = m.Alone(context.Background(), nil); err != nil {
		return nil, err
	}
	if m.calibration, err = m.Calibration(m.params); err != nil {
		return nil, err
	}
	m.model, err = m.NewModel()
	return m, err
}

// save writes the model's file with what the next job may need.
func (m *trained) save(file string) error {
	rec, err := m.Record()
	if err != nil {
		return err
	}
	l, err := layout.New(rec.Tensors, 0)
	if err != nil {
		return err
	}
	meta := map[string]string{}
	l, params, err := worker.Remembered(rec, l, m.params)
	if err := errors.Join(err, worker.Describe(rec, meta)); err != nil {
		return err
	}
	b, err := checkpoint.Safetensors(l, params, meta)
	if err != nil {
		return err
	}
	return os.WriteFile(file, b, 0o600)
}

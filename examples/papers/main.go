// Command papers tries the claims of claims.yaml, which need a measure that jobs do not report
// or one job after another.
//
//	go run ./examples/papers [-out DIR] [NAME…]
package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/checkpoint"
	"tributary/internal/builtin/curves"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job/jobfile"
	"tributary/layout"
	"tributary/worker"
)

var (
	//go:embed digits.yaml
	baseJob string
	//go:embed claims.yaml
	claimsFile []byte
)

// Each variant takes the rate that is best with tuneSeed, and is measured with seeds from 1.
const tuneSeed, seeds = 100, 5

var usualRates = []float64{0.003, 0.01, 0.03}

// claim compares variants of a job by one of the measures.
type claim struct {
	Name, Measure string
	Job           string    // YAML in the place of digits.yaml with 300 steps and the rate
	Rates         []float64 // in the place of usualRates; RATE in a setting stands for one
	Curves        bool      // the measure is drawn by step
	Set           []string  // for all jobs
	// First, if given, is set in a job that runs before. MODEL in Then stands for its model's file.
	First, Then []string
	Variants    []variant
}

type variant struct {
	Name      string
	Set, Then []string
}

func main() {
	out := flag.String("out", "", "folder for the pictures of claims with curves")
	flag.Parse()
	var claims []claim
	if err := yaml.Unmarshal(claimsFile, &claims); err != nil {
		log.Fatal(err)
	}
	for _, name := range flag.Args() {
		if !slices.ContainsFunc(claims, func(c claim) bool { return c.Name == name }) {
			log.Fatalf("examples/papers/claims.yaml has no claim %q", name)
		}
	}
	for _, c := range claims {
		if flag.NArg() > 0 && !slices.Contains(flag.Args(), c.Name) {
			continue
		}
		if err := c.compare(*out); err != nil {
			log.Fatalf("%s: %v", c.Name, err)
		}
	}
}

// compare reports all variants and, with a folder, draws their curves.
func (c *claim) compare(dir string) error {
	fmt.Printf("%s: %s\n", c.Name, c.Measure)
	panel := curves.Panel{Label: c.Measure, Aside: true}
	for _, v := range c.Variants {
		line, err := c.report(v)
		if err != nil {
			return fmt.Errorf("%s: %w", v.Name, err)
		}
		panel.Lines = append(panel.Lines, line)
	}
	if dir == "" || !c.Curves {
		return nil
	}
	return curves.Chart(filepath.Join(dir, "paper-"+c.Name+".svg"), "updates", false, panel)
}

// tune returns the best rate of a variant.
func (c *claim) tune(v variant) (float64, error) {
	rates, by := c.Rates, measures[c.Measure]
	if rates == nil {
		rates = usualRates
	}
	rate, best := rates[0], math.Inf(-1)
	for _, r := range rates {
		m, err := c.run(v, r, tuneSeed)
		if err != nil {
			return 0, err
		}
		if x := by.sign * by.of(m); x > best {
			rate, best = r, x
		}
	}
	return rate, nil
}

// report tunes a variant, prints how it does and returns its mean curve.
func (c *claim) report(v variant) (curves.Line, error) {
	line := curves.Line{Name: v.Name}
	rate, err := c.tune(v)
	if err != nil {
		return line, err
	}
	var values, accuracies [seeds]float64
	for i := range seeds {
		m, err := c.run(v, rate, i+1)
		if err != nil {
			return line, err
		}
		values[i], accuracies[i] = measures[c.Measure].of(m), m.accuracy()
		if i == 0 {
			line.X, line.Y = m.curve.X, make([]float64, len(m.curve.Y))
		}
		floats.AddScaled(line.Y, 1.0/seeds, m.curve.Y)
	}
	mean, deviation := stat.MeanStdDev(values[:], nil)
	fmt.Printf("  %-24s %.3f ± %.3f  (rate %v, accuracy %.3f)\n", v.Name, mean, deviation, rate, stat.Mean(accuracies[:], nil))
	return line, nil
}

// run trains a variant.
func (c *claim) run(v variant, rate float64, seed int) (_ *trained, err error) {
	dir, err := os.MkdirTemp("", "papers-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	file := filepath.Join(dir, "model.safetensors")
	words := strings.NewReplacer("MODEL", file, "RATE", fmt.Sprint(rate))
	sets := []string{fmt.Sprint("seed=", seed)}
	if c.Job == "" {
		sets = append(sets, "steps=300", "eval.every=20", "optimizer.hyper.lr=RATE")
	}
	if sets = slices.Concat(sets, c.Set, v.Set); c.First != nil {
		m, err := c.train(slices.Concat(sets, c.First), words)
		if err == nil {
			err = m.save(file)
		}
		if err != nil {
			return nil, err
		}
	}
	return c.train(slices.Concat(sets, c.Then, v.Then), words)
}

// train runs the claim's job with assignments, one after the other: a new rule starts from its own defaults.
func (c *claim) train(sets []string, words *strings.Replacer) (*trained, error) {
	s, err := jobfile.Parse([]byte(cmp.Or(c.Job, baseJob)))
	for i := 0; err == nil && i < len(sets); i++ {
		err = jobfile.Set(s, words.Replace(sets[i]))
	}
	if err != nil {
		return nil, err
	}
	m := &trained{}
	if m.Task, err = worker.NewTask(s); err != nil {
		return nil, err
	}
	if m.model, err = m.NewModel(); err != nil {
		return nil, err
	}
	switch ctx := context.Background(); {
	case s.IsFederated():
		_, m.params, err = federated.Run(ctx, m.Task, federated.Options{}, func(*watch.Round) error { return nil })
	case c.Curves:
		m.params, err = m.RunLocal(ctx, func(e worker.Evaluated) error {
			m.params = e.Params
			m.curve.X, m.curve.Y = append(m.curve.X, float64(e.Step)), append(m.curve.Y, measures[c.Measure].of(m))
			return nil
		})
	default:
		m.params, err = m.RunLocal(ctx, nil)
	}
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
	l, params, err := worker.WithContinualState(rec, l, m.params)
	if err := errors.Join(err, worker.Describe(rec, meta)); err != nil {
		return err
	}
	b, err := checkpoint.Safetensors(l, params, meta)
	if err != nil {
		return err
	}
	return os.WriteFile(file, b, 0o600)
}

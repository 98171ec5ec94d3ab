// Command search runs small examples of the papers that need little of a parameter server, each
// beside a baseline, and the experiments on search and games.
//
//	go run ./examples/search orders          # or causal, discovery, knapsack, margins, neurons, placement, proposers, rates, robust, routes, symbol
//	go run ./examples/search papers DIR      # tables of docs/research/papers-search.md, plots into DIR
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"gonum.org/v1/gonum/stat"

	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

var examples = map[string]func(*run) error{
	"causal": causal, "discovery": discovery, "knapsack": onlineKnapsack, "margins": margins, "neurons": neurons, "orders": orders,
	"placement": placement, "proposers": proposers, "rates": rates, "robust": robust, "routes": routes, "symbol": symbols,
}

func main() {
	log.SetFlags(0)
	r := &run{ctx: context.Background(), out: os.Stdout}
	err := fmt.Errorf("want one of %s, or papers DIR [NAME…]", strings.Join(slices.Sorted(maps.Keys(examples)), ", "))
	switch args := os.Args[1:]; {
	case len(args) >= 2 && args[0] == "papers":
		err = papers(r, args[1], args[2:])
	case len(args) == 1 && examples[args[0]] != nil:
		err = examples[args[0]](r)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// run is one of an example.
type run struct {
	ctx   context.Context
	out   io.Writer
	brief bool // for tests: all is done, but hardly repeated
	seed  int  // of the jobs that train runs
}

// overSeeds runs an experiment with the seeds 1 to 3, and prints the mean and standard deviation of each named result.
func (r *run) overSeeds(measure string, names []string, experiment func(*run) ([]float64, error)) error {
	all := make([][]float64, len(names))
	for seed := range r.times(3) {
		results, err := experiment(&run{r.ctx, r.out, r.brief, seed + 1})
		if err != nil {
			return err
		}
		r.say("seed %d: %.2f", seed+1, results)
		for i, x := range results {
			all[i] = append(all[i], x)
		}
	}
	r.say("%s:", measure)
	for i, name := range names {
		mean, deviation := stat.MeanStdDev(all[i], nil)
		r.say("%6.2f ± %.2f  %s", mean, deviation, name)
	}
	return nil
}

func (r *run) say(format string, args ...any) { fmt.Fprintf(r.out, format+"\n", args...) }

// times is how often something is repeated.
func (r *run) times(n int) int {
	if r.brief {
		return min(n, 2)
	}
	return n
}

func seeded(a, b int) *rand.Rand { return rand.New(rand.NewPCG(uint64(a), uint64(b))) }

// uniform are rows of numbers from low to high.
func uniform(random *rand.Rand, rows, cols int, low, high float64) [][]float64 {
	x := make([][]float64, rows)
	for i := range rows * cols {
		x[i/cols] = append(x[i/cols], low+(high-low)*random.Float64())
	}
	return x
}

// taskOf is the default job with assignments, applied one after the other.
func taskOf(sets ...string) (*worker.Task, error) {
	s := job.Default()
	for _, set := range sets {
		if err := jobfile.Set(s, set); err != nil {
			return nil, err
		}
	}
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return worker.NewTask(s)
}

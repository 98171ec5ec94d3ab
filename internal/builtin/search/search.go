// Package search chooses the hyperparameters to try next, as a pure function of the seed and the history of earlier
// results. That history is the model of a job with a search section, so every result is recorded exactly once and
// survives crashes.
//
// Search methods add themselves with [Register]. The package does not depend on jobs, the network or the clock.
package search

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/internal/base/rng"
)

// Config is the search section of a job file. The rest of the file describes the job that each trial runs.
type Config struct {
	Trials int    `json:"trials" yaml:"trials"`
	By     string `json:"by" yaml:"by"` // name of one of the [Methods]
	// Parallel is the number of trials that run at a time. Each is one rank of the search job.
	Parallel int         `json:"parallel" yaml:"parallel"`
	Over     []Dimension `json:"over" yaml:"over"`
	// Steps is the number of training steps of a trial. 0 means the job's number of steps.
	Steps uint64 `json:"steps,omitempty" yaml:"steps,omitempty"`
	// Minimise names the measure to minimise. -NAME maximises the measure NAME.
	Minimise string  `json:"minimise" yaml:"minimise"`
	Keep     []Limit `json:"keep,omitempty" yaml:"keep,omitempty"`
	// Holdout is the fraction of the training examples that is withheld from training and used to evaluate trials.
	Holdout float64 `json:"holdout" yaml:"holdout"`
	// Landscape, if set, makes each trial evaluate one point of a loss surface instead of training.
	Landscape Plane `json:"landscape,omitzero" yaml:"landscape,omitempty"`
	// Command, if set, is the program that each trial runs, with its arguments. It identifies the search: workers run
	// only the command that they were started with. A job's record has it without what may be a secret.
	Command []string `json:"command,omitempty" yaml:"command,omitempty,flow"`
	// Timeout is the number of seconds after which a trial of Command has failed. 0 means an hour without output.
	Timeout float64 `json:"timeout,omitempty" yaml:"timeout,omitempty"`
	// Defaults lists the fields whose values are dropped when a trial uses a different rule or model. All other values
	// apply to every trial. For a command it lists [GoalField] if the user named no goal.
	Defaults []string `json:"defaults,omitempty" yaml:"defaults,omitempty,flow"`
	// Version selects how trials are chosen and built. Stored searches keep their version, and therefore their results.
	Version int `json:"version,omitempty" yaml:"version,omitempty"`
}

// Version is the [Config.Version] of the searches of release 0.2.0. Version 0 may repeat settings while others are
// untried. New searches have [HeldOutVersion].
const Version = 1

// StrictVersion is the first version that passes every setting to a command, refuses output that can be read in several
// ways, and fits its surrogate model to a sample of the results.
const StrictVersion = 2

// HeldOutVersion is the first version that, if the user names no goal, prefers a command's validation loss to its
// training loss, and refuses a score.
const HeldOutVersion = 3

// StepCount returns the number of steps that the search job needs to run all trials, Parallel at a time.
func (c *Config) StepCount() uint64 {
	return uint64((c.Trials + c.Parallel - 1) / max(1, c.Parallel))
}

// Method is a search method: an algorithm that chooses the settings of trials.
type Method struct {
	Name  string
	Doc   string // one sentence
	Paper string
	// Next returns the point to try next, with one coordinate in [0, 1] per dimension.
	Next func(q *Request) []float64
	// Best returns the index in q.Answers of the best result. If Best is nil, the lowest value wins.
	Best func(q *Request) int
	// Seeds is true if each step uses a new seed, which all of its trials share. Only such a method may repeat
	// settings. For all other methods, a point that was already tried is replaced by a nearby untried one.
	Seeds bool
	// WholeSteps is true if the method needs the results of all trials of a step, so that a job cannot have a quorum.
	WholeSteps bool
	// MinParallel is the smallest number of trials per step with which the method works.
	MinParallel int
}

var methods = map[string]Method{}

// Register adds a search method. Call it from an init function. It panics if the method is incomplete or its name is
// taken.
func Register(w Method) {
	if _, ok := methods[w.Name]; ok || w.Name == "" || w.Next == nil {
		panic("search: bad or duplicate method " + w.Name)
	}
	methods[w.Name] = w
}

// Methods returns all registered search methods, sorted by name.
func Methods() []Method {
	var all []Method
	for _, w := range methods {
		all = append(all, w)
	}
	slices.SortFunc(all, func(a, b Method) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Request holds everything that a search method knows when it chooses the next trial. Answers holds the results of the
// finished trials.
type Request struct {
	*Config
	Number  int // number of the trial to choose, from 0
	Answers []Result
	// Open holds the points already chosen for the current step, in trial order. They have no results yet.
	Open [][]float64
	Key  rng.Key // random key derived from the job's seed

	tried settingsSet // settings of finished and open trials; nil in version 0
	known []Result    // the answers to which model is fitted
	model *Fitted     // the surrogate model, which the trials of a step share
}

// Result is the result of a finished trial.
type Result struct {
	Number int
	At     []float64 // the point that was tried, with coordinates in [0, 1]
	// Value is the measure to minimise. It is +Inf if the trial failed.
	Value float64
	// Over holds by how much the trial violates each limit of [Config.Keep]. It is at most 0 for a satisfied limit.
	Over []float64
}

// Feasible reports whether the trial succeeded and satisfies all limits.
func (a *Result) Feasible() bool {
	return !math.IsInf(a.Value, 1) && !slices.ContainsFunc(a.Over, func(x float64) bool { return x > 0 })
}

// Seed returns the training seed of the trial with the given number, given the job's seed.
func (c *Config) Seed(seed uint64, number int) uint64 {
	if methods[c.By].Seeds {
		return seed + uint64(number/c.Parallel)
	}
	return seed
}

// Draw returns the i-th random point for this trial. It is uniform in the unit cube and independent of all other draws.
func (q *Request) Draw(i uint64) []float64 {
	k, x := q.Key.With(uint64(q.Number)).With(i), make([]float64, len(q.Config.Over))
	for d := range x {
		x[d] = k.Float64(uint64(d))
	}
	return x
}

// Next returns the settings of the n trials that start at number first and run in parallel. history holds the results of
// all earlier trials.
func (c *Config) Next(seed uint64, history *Table, first, n int) ([][]float32, error) {
	method, ok := methods[c.By]
	if !ok {
		return nil, fmt.Errorf("search: unknown method %q", c.By)
	}
	rows := history.Rows()
	q := Request{Config: c, Answers: c.results(rows), Key: key(seed)}
	if c.Version > 0 {
		q.tried = settingsSet{}
		for _, r := range rows {
			q.tried.add(r.Settings)
		}
	}
	settings := make([][]float32, n)
	for i := range settings {
		q.Number = first + i
		x := method.Next(&q)
		if settings[i] = c.settingsAt(x); q.tried != nil {
			if !method.Seeds { // with a new seed the same settings are a new trial
				settings[i] = q.untried(x, q.tried)
			}
			q.tried.add(settings[i])
		}
		x = c.pointOf(settings[i]) // as the history will store it
		q.Open = append(q.Open, x)
	}
	return settings, nil
}

func key(seed uint64) rng.Key { return rng.New(seed, "search") }

// Best returns the index of the result with the lowest value among those that satisfy all limits. If none does, it
// returns the result that violates them least. It returns -1 if all trials failed.
func Best(answers []Result) int {
	best := -1
	for i := range answers {
		if a := &answers[i]; !math.IsInf(a.Value, 1) && (best < 0 || a.before(&answers[best])) {
			best = i
		}
	}
	return best
}

// before reports whether a is better than b.
func (a *Result) before(b *Result) bool {
	switch f, g := a.Feasible(), b.Feasible(); {
	case f != g:
		return f
	case f:
		return a.Value < b.Value
	}
	return a.missed() < b.missed()
}

func (a *Result) missed() (sum float64) {
	for _, x := range a.Over {
		sum += max(0, x)
	}
	return sum
}

// Package search says which settings to try next, given what came out of those before: a pure
// function of the seed and the table of answers. That table is the model of a job with a
// section search, so that every answer counts once and outlives crashes.
//
// Ways to search register themselves ([Register]). The package knows no job, network or clock.
// Its API may change.
package search

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/internal/rng"
)

// Config is the section search of a job file. The rest of the file is what is asked about.
type Config struct {
	Trials int    `json:"trials" yaml:"trials"`
	By     string `json:"by" yaml:"by"` // one of [Ways]
	// Parallel trials are asked at a time: the ranks of the search.
	Parallel int    `json:"parallel" yaml:"parallel"`
	Over     []Over `json:"over" yaml:"over"`
	// Steps of a trial; 0: those of the job.
	Steps    uint64  `json:"steps,omitempty" yaml:"steps,omitempty"`
	Minimise string  `json:"minimise" yaml:"minimise"` // a measure; -NAME of one that is better the higher
	Keep     []Limit `json:"keep,omitempty" yaml:"keep,omitempty"`
	// Holdout is the share of the training examples that trials are judged on, and do not see.
	Holdout float64 `json:"holdout" yaml:"holdout"`
	// Landscape, if there is one, is what trials measure in place of training.
	Landscape Plane `json:"landscape,omitzero" yaml:"landscape,omitempty"`
	// Defaults are the fields whose values give way when a trial has another rule or model. All other values stay in every trial.
	Defaults []string `json:"defaults,omitempty" yaml:"defaults,omitempty,flow"`
	// Version says how trials are chosen and built. Stored searches keep theirs, and with it their results.
	Version int `json:"version,omitempty" yaml:"version,omitempty"`
}

// Version is the [Config.Version] of new searches. Version 0 may repeat settings while others are untried.
const Version = 1

// StepCount is how many steps ask all trials.
func (c *Config) StepCount() uint64 {
	return uint64((c.Trials + c.Parallel - 1) / max(1, c.Parallel))
}

// Way chooses settings.
type Way struct {
	Name  string
	Doc   string // one sentence
	Paper string
	// Next is the point to ask, a number in [0, 1] for each field.
	Next func(q *Question) []float64
	// Best is the place of the best of the answers; nil: that with the least value.
	Best func(q *Question) int
	// Seeds says that each step has a seed of its own, the same for all of its trials. Only such a way may repeat
	// settings: for all others, a point that was tried is replaced by an untried one near it.
	Seeds bool
	// WholeSteps is true if the method needs the results of all trials of a step, so that a job cannot have a quorum.
	WholeSteps bool
	// MinParallel is the smallest number of trials per step with which the method works.
	MinParallel int
}

var ways = map[string]Way{}

// Register adds a way to search. It is for init functions, and panics if the name is taken.
func Register(w Way) {
	if _, ok := ways[w.Name]; ok || w.Name == "" || w.Next == nil {
		panic("search: bad or second way " + w.Name)
	}
	ways[w.Name] = w
}

// Ways are all that are registered, by name.
func Ways() []Way {
	var all []Way
	for _, w := range ways {
		all = append(all, w)
	}
	slices.SortFunc(all, func(a, b Way) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Question is what a way to search knows when it chooses a trial.
type Question struct {
	*Config
	Number  int // of the trial, from 0
	Answers []Answer
	// Open are the points that are asked at the same time, by their number from the first
	// that has no answer yet.
	Open [][]float64
	Key  rng.Key // of the job's seed

	tried settingsSet // answered or open; nil in version 0
}

// Answer is a trial that has ended.
type Answer struct {
	Number int
	At     []float64 // the point, in [0, 1]
	// Value is to be small. It is +Inf if the trial failed.
	Value float64
	// Over is by how much the trial misses each of [Config.Keep]; at most 0 if it keeps it.
	Over []float64
}

// Feasible reports whether the trial keeps all limits.
func (a *Answer) Feasible() bool {
	return !math.IsInf(a.Value, 1) && !slices.ContainsFunc(a.Over, func(x float64) bool { return x > 0 })
}

// Seed is that of a trial, given the job's.
func (c *Config) Seed(seed uint64, number int) uint64 {
	if ways[c.By].Seeds {
		return seed + uint64(number/c.Parallel)
	}
	return seed
}

// Draw is point i of those drawn for the trial: uniform, and independent of all others.
func (q *Question) Draw(i uint64) []float64 {
	k, x := q.Key.With(uint64(q.Number)).With(i), make([]float64, len(q.Config.Over))
	for d := range x {
		x[d] = k.Float64(uint64(d))
	}
	return x
}

// Next returns the settings of n trials from number first on, which are asked together, given
// the table of all answers.
func (c *Config) Next(seed uint64, table *Table, first, n int) ([][]float32, error) {
	way, ok := ways[c.By]
	if !ok {
		return nil, fmt.Errorf("search: no way %q", c.By)
	}
	q := Question{Config: c, Answers: table.Answers(), Key: key(seed)}
	if c.Version > 0 {
		q.tried = settingsSet{}
		for _, r := range table.Rows() {
			q.tried.add(r.Settings)
		}
	}
	settings := make([][]float32, n)
	for i := range settings {
		q.Number = first + i
		x := way.Next(&q)
		if settings[i] = c.settingsAt(x); q.tried != nil {
			if !way.Seeds { // with a new seed the same settings are a new trial
				settings[i] = q.untried(x, q.tried)
			}
			q.tried.add(settings[i])
		}
		x = c.pointOf(settings[i]) // as the table will have it
		q.Open = append(q.Open, x)
	}
	return settings, nil
}

func key(seed uint64) rng.Key { return rng.New(seed, "search") }

// Best is the trial with the least value of those that keep all limits or, if none does, the one
// that misses them least; -1 if all failed.
func Best(answers []Answer) int {
	best := -1
	for i := range answers {
		if a := &answers[i]; !math.IsInf(a.Value, 1) && (best < 0 || a.before(&answers[best])) {
			best = i
		}
	}
	return best
}

// before reports whether a is better than b.
func (a *Answer) before(b *Answer) bool {
	switch f, g := a.Feasible(), b.Feasible(); {
	case f != g:
		return f
	case f:
		return a.Value < b.Value
	}
	return a.missed() < b.missed()
}

func (a *Answer) missed() (sum float64) {
	for _, x := range a.Over {
		sum += max(0, x)
	}
	return sum
}

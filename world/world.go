// Package world defines the environments (worlds) that policies sample their examples from, and turns their rollouts
// into batches ([Source]). A rollout depends only on the seed, the rank, its number, the previous rollout and the
// parameters. The package does not use the network, files or the clock.
package world

import (
	"errors"
	"fmt"

	"tributary/internal/base/mistake"
	"tributary/internal/base/rng"
	"tributary/measure"
	"tributary/objective"
	_ "tributary/objective/rl" // registers the objectives of games
	"tributary/optim"
)

// Config is the `world` section of a job, which selects an environment. The zero value means that the job trains on a
// data set.
type Config struct {
	Name   string `json:"name" yaml:"name"`
	Games  int    `json:"games" yaml:"games"`                       // environments, pairs or groups per rank
	Steps  int    `json:"steps" yaml:"steps"`                       // steps per environment in a rollout, or tokens per response
	Epochs int    `json:"epochs,omitempty" yaml:"epochs,omitempty"` // passes over a rollout
	// Stored is the path, on the workers' machines, of a CSV file of recorded transitions to learn from.
	Stored string `json:"stored,omitempty" yaml:"stored,omitempty"`
	// Replay is the number of earlier rollouts that the replay buffer keeps.
	Replay int            `json:"replay,omitempty" yaml:"replay,omitempty"`
	Hyper  map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
}

// MaxCount is the maximum of Games, Steps and Replay in a [Config].
const MaxCount = 1 << 16

// IsZero reports whether no environment is configured.
func (c Config) IsZero() bool {
	return c.Name == "" && c.Stored == "" && c.Games == 0 && c.Steps == 0 && c.Epochs == 0 && c.Replay == 0 && len(c.Hyper) == 0
}

// Def defines a named environment for [Register].
type Def struct {
	Name   string
	Doc    string // one sentence
	Hypers []optim.Hyper
	// Games, Steps and Epochs are the defaults of [Config].
	Games, Steps, Epochs int
	// Settings holds assignments in the syntax of --set that adapt the built-in job to this environment.
	Settings []string
	// New creates the environment. It is called whenever a job is validated, so it must be cheap.
	New func(s Setup) (World, error)
	// Hidden is true for environments that exist for tests. They work, but [Names] omits them.
	Hidden bool
}

// Setup holds the job's settings that [Def.New] creates an environment from.
type Setup struct {
	Games, Steps int
	Hyper        optim.Values
	Stored       bool // the job names a file of recorded transitions
	Seed         uint64
	Loss         *objective.Loss // its Policy is not nil
}

// World is an environment that samples rollouts and evaluates policies. One goroutine uses it for all ranks of a
// worker, so any state that must last from one rollout to the next belongs in a column of the rollout.
type World interface {
	// Spec describes the environment's rollouts. The result never changes.
	Spec() *Spec
	// Sample overwrites r with a new rollout. On entry r holds the rank's previous rollout, or zeros.
	Sample(r *Rollout, m *Models, at Moment) error
	// Inputs appends the model's input rows for a batch to x.
	Inputs(x []float32, batch *Rollout) []float32
	// Derive adds the columns [Spec.Derived] to b, which already holds the batch's columns, the objective's own tensors
	// and [objective.Scores].
	Derive(b *objective.Batch, batch *Rollout, m *Models)
	// Evaluate returns the values of [Spec.Measures].
	Evaluate(m *Models) []float64
}

// Sampler is implemented by environments that can show a policy's samples as text.
type Sampler interface {
	// Tell draws n samples from the policy and returns lines of text that describe them.
	Tell(m *Models, n int, k rng.Key) []string
}

// Spec describes the rollouts of an environment, and the measures that it reports.
type Spec struct {
	objective.Shape
	// Units is the number of examples in a rollout, and Unit names their kind, such as "moves" or "pairs". Batch sizes
	// count units, and a batch never splits one.
	Units   int
	Unit    string
	Columns []Column
	Derived []string
	// Measures describes the values that Evaluate returns; the first one ranks policies. Tried says what they are
	// measured on, such as "20 episodes".
	Measures []measure.Measure
	Tried    string
}

// Moment identifies the rollout that is being sampled.
type Moment struct {
	Rank    int
	Number  uint64  // index among the rank's rollouts, from 0
	Version uint64  // version of the parameters that sample it
	Key     rng.Key // random key derived from the seed, Rank and Number
}

// Model is the job's model with one fixed set of parameters.
type Model interface {
	// Scores returns the model's outputs for the input rows x. The result is read-only and valid until the next call.
	Scores(x []float32) []float32
	// Own returns the objective's own tensors, concatenated.
	Own() []float32
}

// Models holds the versions of the model that an environment may evaluate.
type Models struct {
	Now       Model // the current parameters
	Start     Model // the job's initial parameters
	Reference Model // the shadow model if workers receive one, otherwise Start
}

// ErrUnknown means that no environment has the given name.
var ErrUnknown = mistake.UnknownName.Wrap(errors.New("unknown world"))

// registry is global so that adding a world touches no other file.
var registry optim.Registry[Def]

// Register adds an environment. It panics if d is incomplete or its name is taken.
func Register(d Def) {
	if d.New == nil || d.Games < 1 || d.Steps < 1 || d.Epochs < 1 {
		panic(fmt.Sprintf("world: %q lacks New, Games, Steps or Epochs", d.Name))
	}
	registry.Add(d.Name, d.Hidden, d.Hypers, d)
}

// Find returns the definition of the named environment, or an error that wraps [ErrUnknown].
func Find(name string) (Def, error) {
	d, ok := registry.Lookup(name)
	if !ok {
		return d, fmt.Errorf("%w %q: %s", ErrUnknown, name, optim.Suggest(name, Names()))
	}
	return d, nil
}

// Names returns the names of all registered environments that are not hidden, in alphabetical order.
func Names() []string { return registry.Names() }

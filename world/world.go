// Package world holds the environments that policies sample their examples from, and turns
// their rollouts into batches ([Source]). A rollout is a function of the seed, the rank, its
// number, the rollout before and the parameters. The package knows no network, file or clock.
//
// Its API may change.
package world

import (
	"errors"
	"fmt"

	"tributary/internal/rng"
	"tributary/measure"
	"tributary/objective"
	_ "tributary/objective/rl" // registers the objectives of games
	"tributary/optim"
)

// Config is the section `world` of a job. The zero value is a job with data.
type Config struct {
	Name   string `json:"name" yaml:"name"`
	Games  int    `json:"games" yaml:"games"`                       // environments, pairs or groups of each rank
	Steps  int    `json:"steps" yaml:"steps"`                       // moves of a game in a rollout, or tokens of an answer
	Epochs int    `json:"epochs,omitempty" yaml:"epochs,omitempty"` // passes over a rollout
	// Stored is a CSV file of moves to learn from, on the workers' machines.
	Stored string `json:"stored,omitempty" yaml:"stored,omitempty"`
	// Replay is how many earlier rollouts are kept to draw batches from.
	Replay int            `json:"replay,omitempty" yaml:"replay,omitempty"`
	Hyper  map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
}

// MaxCount bounds Games, Steps and Replay.
const MaxCount = 1 << 16

// IsZero reports whether nothing was chosen.
func (c Config) IsZero() bool {
	return c.Name == "" && c.Stored == "" && c.Games == 0 && c.Steps == 0 && c.Epochs == 0 && c.Replay == 0 && len(c.Hyper) == 0
}

// Def defines a world under a name.
type Def struct {
	Name   string
	Doc    string // one sentence
	Hypers []optim.Hyper
	// Games, Steps and Epochs are the defaults of [Config].
	Games, Steps, Epochs int
	// Settings are assignments, as of --set, with which the built-in job suits the world.
	Settings []string
	// New makes the world. It is called whenever a job is checked, so it must be cheap.
	New func(s Setup) (World, error)
	// Hidden worlds work and are in no list: they serve tests.
	Hidden bool
}

// Setup is what a world is made for.
type Setup struct {
	Games, Steps int
	Hyper        optim.Values
	Stored       bool // the job names stored moves
	Seed         uint64
	Loss         *objective.Loss // its Policy is not nil
}

// World samples rollouts and judges policies. It is used by one goroutine and for all ranks of
// a worker, so whatever must last from one rollout to the next belongs in a column.
type World interface {
	// Spec does not change.
	Spec() *Spec
	// Sample overwrites r, which holds the rank's rollout before, or zeros.
	Sample(r *Rollout, m *Models, at Moment) error
	// Inputs appends to x the rows that the model scores for a batch.
	Inputs(x []float32, batch *Rollout) []float32
	// Derive adds the columns [Spec.Derived] to b, which has those of the batch, the
	// objective's own tensors and [objective.Scores].
	Derive(b *objective.Batch, batch *Rollout, m *Models)
	// Evaluate returns the values of [Spec.Measures].
	Evaluate(m *Models) []float64
}

// Teller is a world that can show a policy's samples as text.
type Teller interface {
	// Tell returns lines about n samples.
	Tell(m *Models, n int, k rng.Key) []string
}

// Spec describes the rollouts of a world.
type Spec struct {
	objective.Shape
	// Units is how many examples a rollout has, and Unit what they are: "moves", "pairs".
	// Batches are counted in them and never split one.
	Units   int
	Unit    string
	Columns []Column
	Derived []string
	// Measures are what Evaluate returns; policies are judged by the first. Tried says on
	// what, as in "20 episodes".
	Measures []measure.Measure
	Tried    string
}

// Moment says which rollout is sampled.
type Moment struct {
	Rank    int
	Number  uint64  // of the rank's rollouts, from 0
	Version uint64  // of the parameters
	Key     rng.Key // follows from seed, rank and number
}

// Model is the job's model at some parameters.
type Model interface {
	// Scores returns the outputs for the rows x. They are only read, and last until its next call.
	Scores(x []float32) []float32
	// Own returns the objective's own tensors, one after the other.
	Own() []float32
}

// Models are those that a world may ask.
type Models struct {
	Now       Model // at the parameters that were pulled
	Start     Model // at those that the job began with
	Reference Model // at the shadow if workers get one, else Start
}

// ErrUnknown: no world has the name.
var ErrUnknown = errors.New("unknown world")

// registry is global so that adding a world touches no other file.
var registry optim.Registry[Def]

// Register adds a world. It panics if d is incomplete or its name is taken.
func Register(d Def) {
	if d.New == nil || d.Games < 1 || d.Steps < 1 || d.Epochs < 1 {
		panic(fmt.Sprintf("world: %q lacks New, Games, Steps or Epochs", d.Name))
	}
	registry.Add(d.Name, d.Hidden, d.Hypers, d)
}

// Find returns the definition of a world.
func Find(name string) (Def, error) {
	d, ok := registry.Lookup(name)
	if !ok {
		return d, fmt.Errorf("%w %q: %s", ErrUnknown, name, optim.Suggest(name, Names()))
	}
	return d, nil
}

// Names returns the names of all worlds, in alphabetical order.
func Names() []string { return registry.Names() }

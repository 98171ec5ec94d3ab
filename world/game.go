package world

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/measure"
	"tributary/optim"
)

// Game defines an episodic environment that advances one action at a time. Its functions must be pure: all state of an
// episode is in the slice s.
type Game struct {
	State, Inputs int // lengths of a state and of an observation
	// Actions is the number of discrete actions, which are numbered from 0. If it is 0, an action is a real number of
	// about −1 to 1.
	Actions int
	Limit   int  // number of steps after which an episode is truncated
	Fixed   bool // every episode has exactly Limit steps
	OneHot  bool // an observation is the one-hot encoding of the state
	Tests   int  // number of evaluation episodes; 0 means 20
	// Start writes the initial state to s, which is zeroed. The episodes of a group get the same key and different
	// values of member.
	Start func(s []float64, k rng.Key, member int)
	// Observe writes the observation of state s to x, which is zeroed. If it is nil, the observation is the state.
	Observe func(s []float64, x []float32)
	// Move applies an action to s in place. A terminated episode has no future rewards, unlike one that is truncated at
	// Limit.
	Move func(s []float64, action float64, k rng.Key) (reward float64, terminated bool)
	// Allowed returns n if only the first n actions are legal in state s. nil allows all actions.
	Allowed func(s []float64) int
	// Team is the number of consecutive environments that share their rewards and end together. 0 means 1.
	Team int
	// Exact returns the expected return of a policy. If it is nil, the return is estimated from episodes with the most
	// likely actions.
	Exact func(Policy) float64
	// Optimal returns all states and their values under the optimal policy. It is nil if they are unknown.
	Optimal func(gamma float64) (states [][]float64, values []float64)
	// Draw renders a state. It is nil if the environment cannot be drawn.
	Draw func(s []float64) []Stroke
}

// Key identifies a deterministic stream of random numbers, which are accessed by index.
type Key = rng.Key

// Policy returns the action probabilities for each of the states. The result is valid until the next call.
type Policy func(states [][]float64) [][]float64

// Stroke is a line segment with round ends in a rendered frame, in which x runs from −1.5 to 1.5 and y from −1 to 1,
// upwards.
type Stroke struct {
	X0, Y0, X1, Y1, Width float64
	Accent                bool // highlights the object that the policy controls
}

// RegisterGame registers the episodic environment that game builds from hyperparameters. It adds the common
// hyperparameters scale and group to d and sets d.New, which the caller leaves nil.
func RegisterGame(d Def, game func(v optim.Values) Game) {
	d.Hypers = append(d.Hypers,
		optim.Hyper{Name: "scale", Default: 1.0, Min: 0, Max: math.Inf(1), Doc: "factor of the rewards that are learned from; reported returns are not scaled"},
		optim.Hyper{Name: "group", Default: 1, Min: 1, Max: 1 << 10, Doc: "consecutive games that share their start"})
	d.New = func(s Setup) (World, error) { return newGames(game(s.Hyper), s) }
	Register(d)
}

// These measures are reported for episodic environments.
var (
	// Return is the sum of an episode's rewards.
	Return = measure.Measure{Name: "return", Title: "return", Better: measure.Higher}
	// ValueError is the root mean square distance of learned values from the optimal ones.
	ValueError = measure.Measure{Name: "value_error", Title: "value error", Better: measure.Lower}
)

package world

import (
	"math"

	"tributary/internal/rng"
	"tributary/measure"
	"tributary/optim"
)

// Game is an environment that is played move by move. Its functions are pure: all that an
// episode remembers is in the state s.
type Game struct {
	State, Inputs int // numbers in a state and in an observation
	// Actions is how many there are, numbered from 0. With 0 an action is a real number,
	// about −1 to 1.
	Actions int
	Limit   int  // moves after which an episode is truncated
	Fixed   bool // every episode has Limit moves
	OneHot  bool // an observation has a single 1, at the number of the state
	Tests   int  // episodes that a return is estimated from; 0: 20
	// Start fills a state of zeros. The games of a group get the same key and differ in member.
	Start func(s []float64, k rng.Key, member int)
	// Observe fills an observation of zeros; nil: it is the state.
	Observe func(s []float64, x []float32)
	// Move takes an action. An episode that terminates has no future; one that reaches Limit has.
	Move func(s []float64, action float64, k rng.Key) (reward float64, terminated bool)
	// Allowed is how many of the first actions may be taken; nil: all.
	Allowed func(s []float64) int
	// Team is how many consecutive games share their rewards and end together; 0: one.
	Team int
	// Exact returns the expected return of a policy; nil: it is estimated from episodes with
	// the likeliest actions.
	Exact func(Policy) float64
	// Optimal returns all states and their values under the best policy; nil: they are unknown.
	Optimal func(gamma float64) (states [][]float64, values []float64)
	// Draw returns a picture of a state; nil: there is none.
	Draw func(s []float64) []Stroke
}

// Key names a stream of random numbers, whose draws are numbered.
type Key = rng.Key

// Policy returns the probabilities of the actions in each state. They last until its next call.
type Policy func(states [][]float64) [][]float64

// Stroke is a line with round ends in a picture from −1.5 to 1.5 across and −1 to 1 upwards.
type Stroke struct {
	X0, Y0, X1, Y1, Width float64
	Accent                bool // it is what the policy moves
}

// RegisterGame adds a world of games, with the hyper-parameters that all of them have. d.New
// is left out.
func RegisterGame(d Def, game func(v optim.Values) Game) {
	d.Hypers = append(d.Hypers,
		optim.Hyper{Name: "scale", Default: 1.0, Min: 0, Max: math.Inf(1), Doc: "factor of the rewards that are learned from; reported returns are not scaled"},
		optim.Hyper{Name: "group", Default: 1, Min: 1, Max: 1 << 10, Doc: "consecutive games that share their start"})
	d.New = func(s Setup) (World, error) { return newGames(game(s.Hyper), s) }
	Register(d)
}

// What is measured of games.
var (
	// Return is the sum of an episode's rewards.
	Return = measure.Measure{Name: "return", Title: "return", Better: measure.Higher}
	// ValueError is the root mean square distance of learned values from the optimal ones.
	ValueError = measure.Measure{Name: "value_error", Title: "value error", Better: measure.Lower}
)

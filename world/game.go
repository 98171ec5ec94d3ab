package world

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/rng"
	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/objective/rl"
	"tributary/optim"
)

// Game is an environment that is played move by move. Its functions are pure: all that an
// episode remembers is in the state s.
type Game struct {
	State, Inputs int // numbers in a state and in an observation
	// Actions is how many there are, numbered from 0. With 0 an action is a real number,
	// about −1 to 1.
	Actions int
	Limit   int // moves after which an episode is truncated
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
	// Exact returns the expected return of a policy, which gives the probabilities of the
	// actions in states; nil: it is estimated from episodes with the likeliest actions.
	Exact func(policy func(states [][]float64) [][]float64) float64
	// Draw returns a picture of a state; nil: there is none.
	Draw func(s []float64) []Stroke
}

// Stroke is a line with round ends in a picture from −1.5 to 1.5 across and −1 to 1 upwards.
type Stroke struct {
	X0, Y0, X1, Y1, Width float64
	Accent                bool // it is what the policy moves
}

// RegisterGame adds a world of games, with the hyper-parameters that all of them have. d.New
// is left out.
func RegisterGame(d Def, game func(v optim.Values) Game) {
	d.Hypers = append(d.Hypers,
		optim.Hyper{Name: "scale", Default: 1.0, Min: 0, Max: math.MaxFloat64, Doc: "factor of the rewards that are learned from; reported returns are not scaled"},
		optim.Hyper{Name: "group", Default: 1, Min: 1, Max: 1 << 10, Doc: "consecutive games that share their start"})
	d.New = func(s Setup) (World, error) { return newGames(game(s.Hyper), s) }
	Register(d)
}

// Return is what games are judged by: the sum of an episode's rewards.
var Return = measure.Measure{Name: "return", Title: "return", Better: measure.Higher}

// testEpisodes is how many a return is estimated from.
const testEpisodes = 20

// games is the world of a [Game]. Rows are ordered by game, then by step.
type games struct {
	Game
	setup Setup
	spec  Spec
	own   []layout.Tensor
	next  bool // the model scores next observations too
}

func newGames(g Game, s Setup) (*games, error) {
	g.Team = max(1, g.Team)
	group := s.Hyper.Int("group")
	for _, n := range []int{group, g.Team} {
		if s.Games%n != 0 {
			return nil, fmt.Errorf("%d games do not divide into groups or teams of %d: want world.games=%d", s.Games, n, (s.Games/n+1)*n)
		}
	}
	w := &games{Game: g, setup: s, next: slices.Contains(s.Loss.Columns, "next_logits")}
	w.spec = Spec{Shape: objective.Shape{Inputs: g.Inputs, Outputs: max(2, g.Actions), Continuous: g.Actions == 0, Steps: s.Steps, Group: group},
		Units: s.Games * s.Steps, Unit: "moves", Derived: []string{"logits", "next_logits"}, Measures: []measure.Measure{Return}, Tried: fmt.Sprintf("%d episodes", testEpisodes)}
	if g.Exact != nil {
		w.spec.Tried = "the exact expectation"
	}
	rows := 1
	if s.Loss.Policy.Sequences {
		w.spec.Units, w.spec.Unit, rows = s.Games, "games", s.Steps
	}
	add := func(cols int, names ...string) {
		for _, name := range names {
			w.spec.Columns = append(w.spec.Columns, Column{Name: name, Rows: rows, Cols: cols})
		}
	}
	add(g.Inputs, "observations", "next_observations")
	add(1, "actions", "rewards", "terminated", "truncated", "old_logp", "allowed")
	add(w.spec.Outputs, "old_logits")
	w.spec.Columns = append(w.spec.Columns, Column{Name: "episodes", Rows: s.Games, Cols: 1 + g.State, Shared: true})
	w.own = ownOf(s.Loss, w.spec.Shape)
	return w, nil
}

// Spec implements [World].
func (w *games) Spec() *Spec { return &w.spec }

// Sample implements [World]. Episodes continue where the rollout before left them.
func (w *games) Sample(r *Rollout, m *Models, at Moment) error {
	p := w.newPlay(m.Now, w.setup.Games, w.spec.Group, at.Key)
	widen(p.episodes, r.Column("episodes"))
	put, scale := w.writer(r, ""), w.setup.Hyper.Float("scale")
	logp, logits := r.Column("old_logp"), r.Column("old_logits")
	for t := range w.setup.Steps {
		for g, move := range p.step() {
			if x := float64(float32(move.Reward * scale)); math.IsNaN(x) || math.IsInf(x, 0) {
				return fmt.Errorf("game %d, move %d of rollout %d: the reward is %v: want a finite number; check the world and world.hyper.scale", g, t, at.Number, x)
			}
			row := g*w.setup.Steps + t
			put(row, &move)
			logp[row] = float32(move.logp)
			narrow(logits[row*w.spec.Outputs:], move.logits)
		}
	}
	narrow(r.Column("episodes"), p.episodes)
	return nil
}

// writer returns a function that stores a move in a row of the columns with a prefix.
func (w *games) writer(r *Rollout, prefix string) func(row int, m *Move) {
	of := func(name string) []float32 { return r.Column(prefix + name) }
	x, next, actions, rewards := of("observations"), of("next_observations"), of("actions"), of("rewards")
	terminated, truncated, allowed := of("terminated"), of("truncated"), of("allowed")
	scale := w.setup.Hyper.Float("scale")
	return func(row int, m *Move) {
		copy(x[row*len(m.Observation):], m.Observation)
		copy(next[row*len(m.Next):], m.Next)
		actions[row], rewards[row], allowed[row] = float32(m.Action), float32(m.Reward*scale), float32(m.allowed)
		terminated[row], truncated[row] = oneIf(m.Terminated), oneIf(m.Truncated)
	}
}

func oneIf(b bool) float32 {
	if b {
		return 1
	}
	return 0
}

// Inputs implements [World].
func (w *games) Inputs(x []float32, batch *Rollout) []float32 {
	if x = append(x, batch.Column("observations")...); w.next {
		x = append(x, batch.Column("next_observations")...)
	}
	return x
}

// Derive implements [World].
func (w *games) Derive(b *objective.Batch, _ *Rollout, _ *Models) {
	w.derive(b, "", w.next)
	if w.setup.Loss.Policy.Target {
		w.derive(b, objective.Target, w.next)
	}
}

// forbidden is added to the logits of actions that are not allowed.
const forbidden = -1e3

// derive makes outputs and logits of the scores with a prefix, and with next those of the next
// observations.
func (w *games) derive(b *objective.Batch, prefix string, next bool) {
	scores, names := b.Get(prefix+objective.Scores), []string{prefix}
	if next {
		names = append(names, prefix+"next_")
	}
	n := scores.Rows() / len(names)
	for i, name := range names {
		z := scores
		if next {
			z = rl.Rows(z, i*n, 1, n)
		}
		b.Put(name+"outputs", z)
		if act := w.setup.Loss.Policy.Act; act != nil {
			z = act(b, z)
		}
		if w.Allowed != nil && i == 0 {
			mask := b.Tape().Full(n, w.Actions, forbidden)
			for row, allowed := range b.Get("allowed").Data() {
				clear(mask.Data()[row*w.Actions:][:int(allowed)])
			}
			z = z.Add(mask)
		}
		b.Put(name+"logits", z)
	}
}

// Evaluate implements [World]. Every policy meets the same episodes.
func (w *games) Evaluate(m *Models) []float64 {
	if w.Exact != nil {
		return []float64{w.Exact(func(states [][]float64) [][]float64 {
			p := w.newPlay(m.Now, len(states), 1, 0)
			for g, s := range states {
				copy(p.state(g), s)
			}
			return slices.Collect(slices.Chunk(p.decide().Get("logits").Softmax().Data(), w.Actions))
		})}
	}
	n, sum := testEpisodes*w.Team, 0.0
	w.episodes(m.Now, n, rng.New(0, "test episodes"), true, func(_ int, m *Move) { sum += m.Reward })
	return []float64{sum / float64(n)}
}

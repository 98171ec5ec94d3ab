package world

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/objective/rl"
)

// games is the world of a [Game]. Rows are ordered by game, then by step.
type games struct {
	Game
	setup    Setup
	spec     Spec
	own      []layout.Tensor
	stored   []Move
	next     bool // the model scores next observations too
	imitates bool // stored moves stand beside the policy's, and not in their place
	// actionsOnly is true if the stored moves need only observations and actions.
	actionsOnly bool
	pairs       [][2][]Move // the comparisons of the stored episodes, if the objective learns from them
}

// compared reports whether the objective learns from a file's comparisons of its episodes.
func (w *games) compared() bool {
	l := w.setup.Loss
	return l != nil && l.Policy.Compared != nil && l.Policy.Compared(l.Hyper())
}

func newGames(g Game, s Setup) (*games, error) {
	g.Team, g.Tests = max(1, g.Team), cmp.Or(g.Tests, 20)
	group := s.Hyper.Int("group")
	for _, n := range []int{group, g.Team} {
		if s.Games%n != 0 {
			return nil, fmt.Errorf("%d games do not divide into groups or teams of %d: want world.games=%d", s.Games, n, (s.Games/n+1)*n)
		}
	}
	needs := func(column string) bool { return slices.Contains(s.Loss.Columns, column) }
	w := &games{Game: g, setup: s, next: needs("next_logits"), imitates: needs(rl.Expert + "actions")}
	switch {
	case w.imitates && !s.Stored:
		return nil, fmt.Errorf("%s imitates stored moves: want world.stored, a file as tributary play -o FILE.csv writes it", s.Loss.Name)
	case w.compared() && !s.Stored:
		return nil, fmt.Errorf("%s has no file to take preferences from: want world.stored", s.Loss.Name)
	case s.Stored && needs("old_logp"):
		return nil, fmt.Errorf("%s learns from the policy's own moves: leave out world.stored, or try the objective cloning or mahalo", s.Loss.Name)
	}
	w.describe(group)
	w.layOut()
	w.own = ownOf(s.Loss, w.spec.Shape)
	return w, nil
}

// describe sets the spec but for its units and columns.
func (w *games) describe(group int) {
	w.spec = Spec{Shape: objective.Shape{Inputs: w.Game.Inputs, Outputs: max(2, w.Actions), Continuous: w.Actions == 0, Steps: w.setup.Steps, Group: group},
		Derived: []string{"logits", "next_logits"}, Measures: []measure.Measure{Return}, Tried: fmt.Sprintf("%d episodes", w.Tests)}
	if w.Fixed {
		w.spec.Horizon = w.Limit
	}
	if w.OneHot {
		w.spec.Derived = append(w.spec.Derived, "next_states")
	}
	if w.Exact != nil {
		w.spec.Tried = "the exact expectation"
	}
	if w.Optimal != nil && w.setup.Loss.Policy.ActionValues {
		w.spec.Measures = append(w.spec.Measures, ValueError)
	}
}

// layOut sets the units and columns of a rollout.
func (w *games) layOut() {
	s, rows := &w.setup, 1
	if w.spec.Unit = "moves"; s.Loss.Policy.Sequences {
		w.spec.Unit, rows = "games", s.Steps
	}
	if w.spec.Units = s.Games * s.Steps / rows; w.compared() {
		w.spec.Unit, rows, w.actionsOnly = "comparisons", 2*rows, true
	}
	add := func(prefix string, cols int, names ...string) {
		for _, name := range names {
			w.spec.Columns = append(w.spec.Columns, Column{Name: prefix + name, Rows: rows, Cols: cols})
		}
	}
	moves := func(prefix string) {
		add(prefix, w.spec.Inputs, "observations", "next_observations")
		add(prefix, 1, "actions", "rewards", "terminated", "truncated", "allowed")
	}
	if moves(""); w.imitates {
		moves(rl.Expert)
	}
	add("", 1, "old_logp")
	add("", w.spec.Outputs, "old_logits")
	if greedy := s.Loss.Policy.Greedy; greedy != nil && greedy(s.Loss.Hyper()) {
		add("", 1, greedyReturn, objective.Target+greedyReturn)
	}
	if earlier := s.Loss.Policy.Earlier; earlier != nil && earlier(s.Loss.Hyper()) {
		w.spec.Columns = append(w.spec.Columns, w.earlierColumns()...)
	}
	w.spec.Columns = append(w.spec.Columns, Column{Name: "episodes", Rows: s.Games, Cols: 1 + w.State, Shared: true})
}

// Spec returns the world's description.
func (w *games) Spec() *Spec { return &w.spec }

// Sample implements [World]. Episodes continue where the rollout before left them.
func (w *games) Sample(r *Rollout, m *Models, at Moment) error {
	switch {
	case w.imitates:
		w.recall(r, rl.Expert, at.Key)
	case w.pairs != nil:
		w.recallPairs(r, at.Key)
		return nil
	case w.setup.Stored:
		w.recall(r, "", at.Key)
		return nil
	case r.Has(greedyReturn):
		w.playGreedily(r.Column(greedyReturn), m.Now, at.Key)
		w.playGreedily(r.Column(objective.Target+greedyReturn), m.Reference, at.Key)
	}
	if r.Has(objective.Earlier + "mask") {
		w.keepEarlier(r)
	}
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

// greedyReturn has in the first row of each game what the likeliest actions earn from its start.
const greedyReturn = "greedy_return"

func (w *games) playGreedily(returns []float32, m Model, k rng.Key) {
	clear(returns)
	scale := w.setup.Hyper.Float("scale")
	w.newPlay(m, w.setup.Games, w.spec.Group, k).finish(true, func(g int, m Move) { returns[g*w.setup.Steps] += float32(scale * m.Reward) })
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
		if m.Reward == rl.NoReward {
			rewards[row] = rl.NoReward // It is a mark, which must not be scaled.
		}
		terminated[row], truncated[row] = oneIf(m.Terminated), oneIf(m.Truncated)
	}
}

func oneIf(b bool) float32 {
	if b {
		return 1
	}
	return 0
}

// Inputs appends the batch's observations to x, followed by the next observations if the loss needs them.
func (w *games) Inputs(x []float32, batch *Rollout) []float32 {
	if x = append(x, batch.Column("observations")...); w.next {
		x = append(x, batch.Column("next_observations")...)
	}
	return x
}

// Derive adds to b the columns that follow from the model's scores, and from the target model's scores if b has them.
func (w *games) Derive(b *objective.Batch, _ *Rollout, _ *Models) {
	w.derive(b, "", w.next)
	if w.OneHot {
		b.Put("next_states", b.Get("next_observations"))
	}
	if b.Has(objective.Target + objective.Scores) {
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
	ask := func(states [][]float64) *objective.Batch {
		p := w.newPlay(m.Now, len(states), 1, 0)
		for g, s := range states {
			copy(p.state(g), s)
		}
		return p.decide()
	}
	out := make([]float64, len(w.spec.Measures))
	if n := w.Tests * w.Team; w.Exact == nil {
		w.newPlay(m.Now, n, 1, rng.New(0, "test episodes")).finish(true, func(_ int, m Move) { out[0] += m.Reward })
		out[0] /= float64(n)
	} else {
		out[0] = w.Exact(func(states [][]float64) [][]float64 {
			return slices.Collect(slices.Chunk(ask(states).Get("logits").Softmax().Data(), w.Actions))
		})
	}
	if len(out) > 1 {
		states, best := w.Optimal(w.setup.Loss.Hyper().Float("gamma"))
		b := ask(states)
		d := b.Get("action_values").Top().Sub(b.Tape().Column(best).Scale(w.setup.Hyper.Float("scale")))
		out[1] = d.Mul(d).Mean().Sqrt().Float()
	}
	return out
}

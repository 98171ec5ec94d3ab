package world

import (
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/objective"
	"tributary/objective/rl"
)

// Move is one transition of an episode: an observation, the action taken, the reward and the next observation.
type Move struct {
	Observation, Next []float32 // if the episode ended, Next is its final observation
	Action, Reward    float64
	// Terminated is true if the episode reached a terminal state, and Truncated if it reached its time limit.
	Terminated, Truncated bool

	allowed       int
	logp          float64
	logits, state []float64
	// episode and preferredTo are the cells of a file that compares its episodes.
	episode, preferredTo string
}

// play advances several games in lockstep, so that the model scores them together.
type play struct {
	w        *games
	model    Model
	group    int
	key      rng.Key
	greedy   bool
	steps    uint64
	episodes []float64 // of each game: moves made, then the state
	x        []float32
	moves    []Move
}

func (w *games) newPlay(m Model, n, group int, k rng.Key) *play {
	in := w.spec.Inputs
	p := &play{w: w, model: m, group: group, key: k, episodes: make([]float64, n*(1+w.State)), x: make([]float32, n*in), moves: make([]Move, n)}
	for g := range p.moves {
		p.moves[g] = Move{Observation: p.x[g*in : (g+1)*in], Next: make([]float32, in), allowed: w.Actions, state: p.state(g)}
	}
	return p
}

func (p *play) made(g int) *float64 { return &p.episodes[g*(1+p.w.State)] }

func (p *play) state(g int) []float64 { return p.episodes[g*(1+p.w.State)+1:][:p.w.State] }

func (w *games) observe(s []float64, x []float32) {
	if w.Observe == nil {
		narrow(x, s)
		return
	}
	clear(x)
	w.Observe(s, x)
}

// decide returns a batch with the logits of all games.
func (p *play) decide() *objective.Batch {
	w, l := p.w, p.w.setup.Loss
	l.Begin(nil)
	b := l.Batch()
	allowed := b.Tape().Full(len(p.moves), 1, 0)
	for g := range p.moves {
		m := &p.moves[g]
		if w.observe(m.state, m.Observation); w.Allowed != nil {
			m.allowed = w.Allowed(m.state)
		}
		allowed.Data()[g] = float64(m.allowed)
	}
	b.Put("allowed", allowed)
	own := w.own
	if l.Policy.Act == nil { // nothing reads them
		own = nil
	}
	putModel(b, "", p.model, p.x, own)
	w.derive(b, "", false)
	return b
}

// step makes a move in every game, after starting those whose episode is over. The moves
// last until the next step.
func (p *play) step() []Move {
	w, k := p.w, p.key.With(p.steps)
	p.steps++
	starts, choices, chance := k.With(0), k.With(1), k.With(2)
	for g := range p.moves {
		if *p.made(g) == 0 {
			clear(p.state(g))
			w.Start(p.state(g), starts.With(uint64(g/p.group)), g%p.group)
		}
	}
	b := p.decide()
	logits, actions := b.Get("logits"), b.Tape().Full(len(p.moves), 1, 0)
	for g := range p.moves {
		m := &p.moves[g]
		m.logits = logits.Data()[g*logits.Cols():][:logits.Cols()]
		m.Action = p.choose(m.logits, choices.With(uint64(g)))
		actions.Data()[g] = m.Action
		m.Reward, m.Terminated = w.Move(m.state, m.Action, chance.With(uint64(g)))
		w.observe(m.state, m.Next)
	}
	for team := range slices.Chunk(p.moves, w.Team) {
		shareOutcome(team)
	}
	for g, logp := range rl.LogProbability(b, logits, actions).Data() {
		m, made := &p.moves[g], p.made(g)
		*made++
		if m.logp, m.Truncated = logp, int(*made) >= w.Limit; m.Terminated || m.Truncated {
			*made = 0
		}
	}
	return p.moves
}

// shareOutcome gives a team its mean reward, and ends its episodes when one terminates.
func shareOutcome(team []Move) {
	sum, over := 0.0, false
	for i := range team {
		sum, over = sum+team[i].Reward, over || team[i].Terminated
	}
	for i := range team {
		team[i].Reward, team[i].Terminated = sum/float64(len(team)), over
	}
}

// choose samples an action, or takes the likeliest.
func (p *play) choose(logits []float64, k rng.Key) float64 {
	if p.w.spec.Continuous {
		if p.greedy {
			return logits[0]
		}
		return float64(float32(logits[0] + math.Exp(rl.BoundLogStd(logits[1]))*k.Normal(0))) // as it is stored
	}
	if p.greedy {
		return float64(max(0, slices.Index(logits, slices.Max(logits))))
	}
	return float64(rl.Sample(logits, k))
}

// finish plays one whole episode of every game and calls each with their moves.
func (p *play) finish(greedy bool, each func(game int, m Move)) {
	p.greedy = greedy
	for over := make([]bool, len(p.moves)); slices.Contains(over, false); {
		for g, m := range p.step() {
			if !over[g] {
				each(g, m)
				over[g] = m.Terminated || m.Truncated
			}
		}
	}
}

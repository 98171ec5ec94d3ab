package letters

import (
	"slices"
	"strings"

	"tributary/internal/research/prefer"
	"tributary/objective"
	"tributary/tape"
	"tributary/world"
)

// column is one that an objective may ask for.
type column struct {
	name    string
	oracles string // that have it; empty: all
	derive  func(b *batch) tape.Value

	// extra is the number of additional answers per game that extend writes. An objective asks for at most one such
	// column.
	extra  int
	extend func(s *sampling)
	// store writes what cannot be derived later: cols numbers for each answer, or for 0 one for
	// each token. It takes the place of derive.
	cols  int
	store func(s *sampling, out []float32)
}

const rewarding = "pairs verifier values steps contexts"

var columns = []column{
	{name: "chosen", derive: byPair(func(_ *letters, g *game, p prefer.Pair) float64 { return float64(g.first + p.Chosen) })},
	{name: "rejected", derive: byPair(func(_ *letters, g *game, p prefer.Pair) float64 { return float64(g.first + p.Rejected) })},
	{name: "preference", derive: byPair(func(w *letters, g *game, p prefer.Pair) float64 { return w.prefers(g.all[p.Chosen], g.all[p.Rejected]) })},
	{name: "group", derive: byPlace(func(_ *letters, g *game, _ int) float64 { return float64(g.first) })},
	{name: "win_rate", derive: byPlace(func(w *letters, g *game, i int) float64 { return w.winRate(g.all[i], g.group) })},
	{name: "duels", derive: (*batch).duels},
	{name: "old", store: (*sampling).storeOld},
	{name: "ref", derive: func(b *batch) tape.Value { return b.lookUp(b.loadReference(b.models).logp) }},
	{name: "initial", derive: func(b *batch) tape.Value { return b.lookUp(b.start.logp) }},
	{name: "ref_logits", derive: func(b *batch) tape.Value {
		return b.logits(world.Matrix(b.tape, vocabulary, b.loadReference(b.models).scores))
	}},
	{name: "states", derive: func(b *batch) tape.Value { return world.Matrix(b.tape, b.spec.Inputs, b.x) }},
	{name: "calibration", extra: 1, extend: (*sampling).writeCalibration, derive: (*batch).extras},
	{name: "base", extra: 1, extend: (*sampling).writeBase, derive: byPlace(func(w *letters, _ *game, i int) float64 { return bit(i == w.size) })},

	{name: "reward", oracles: rewarding, derive: byAnswer((*letters).reward)},
	{name: "greedy_reward", oracles: rewarding, cols: 1, store: (*sampling).storeGreedy},
	{name: "ref_rewards", oracles: rewarding, cols: referenceAnswers, store: (*sampling).storeReferenceRewards},
	{name: "segment_advantage", oracles: rewarding, store: (*sampling).storeSegments},

	{name: "correct", oracles: "verifier", derive: byAnswer((*letters).correct)},
	{name: "level", oracles: "verifier", derive: byAnswer(func(w *letters, a answer) float64 { return 3 - w.correct(a) - bit(w.gold(a) > -badCost) })},
	{name: "judge", oracles: "verifier", derive: byAnswer(func(w *letters, a answer) float64 { return bit(w.count(a).bad == 0 && len(a.letters()) >= cycleLen) })},
	{name: "format", oracles: "verifier", derive: byAnswer(func(_ *letters, a answer) float64 { return bit(a.ended()) })},
	{name: "with_aux", oracles: "verifier", derive: byAnswer(func(_ *letters, a answer) float64 { return bit(a.cue() >= prompts) })},
	{name: "uses_aux", oracles: "verifier", derive: byAnswer(func(_ *letters, a answer) float64 { return bit(usesAid(a)) })},

	{name: "token_reward", oracles: "values", derive: byToken(func(w *letters, a answer, t int) float64 { return w.rewardOf(a.move(t)) })},

	{name: "turn", oracles: "steps", derive: byToken(func(_ *letters, _ answer, t int) float64 { return float64(t / stepLen) })},
	{name: "step_reward", oracles: "steps", derive: byToken((*letters).stepReward)},
	{name: "step_label", oracles: "steps", derive: byToken((*letters).stepLabel)},
	{name: "degraded", oracles: "steps", extra: objective.Degrees, extend: (*sampling).writeDegraded, derive: (*batch).extras},
	{name: "degree", oracles: "steps", derive: func(b *batch) tape.Value { return b.byExtra(func(_ *game, i int) int { return i }) }},

	{name: "other_rewards", oracles: "contexts", derive: byAnswer(func(w *letters, a answer) float64 { return w.sharpness * w.parts(w.count(a))[1] })},
	{name: "revisions", oracles: "contexts", extra: 4, extend: (*sampling).writeRevisions, derive: (*batch).extras},
}

func (c *column) stored() string { return "letters." + c.name }

// width is how many numbers are stored for an answer.
func (c *column) width(w *letters) int {
	if c.cols == 0 {
		return w.Steps
	}
	return c.cols
}

// layOut chooses the columns that the objective needs and the oracle has.
func (w *letters) layOut() {
	w.answers, w.spec.Derived = w.size, []string{"logits", "len", "answer", "state", "token"}
	for i := range columns {
		if c := &columns[i]; w.needs(c.name) && (c.oracles == "" || slices.Contains(strings.Fields(c.oracles), w.oracle)) {
			w.wanted, w.spec.Derived, w.answers = append(w.wanted, c), append(w.spec.Derived, c.name), w.answers+c.extra
		}
	}
	if w.needs("chosen") {
		w.room = w.mostPairs()
	}
	w.spec.Columns = []world.Column{{Name: storedAnswers, Rows: w.answers, Cols: answerHeader + w.Steps}, {Name: storedPairs, Rows: 1, Cols: 1 + 2*w.room}}
	for _, c := range w.wanted {
		if c.store != nil {
			w.spec.Columns = append(w.spec.Columns, world.Column{Name: c.stored(), Rows: w.answers, Cols: c.width(w)})
		}
	}
}

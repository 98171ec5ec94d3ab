package letters

import (
	"math"
	"slices"
	"testing"

	"tributary/internal/research/prefer"
	"tributary/objective"
	"tributary/world"
)

// roll samples a rollout and makes all of it the objective's batch.
func (r rig) roll(t *testing.T) *objective.Batch {
	t.Helper()
	state, err := r.source.Advance(nil, r.models, world.Moment{})
	if err != nil {
		t.Fatal(err)
	}
	return r.batchOf(state)
}

func (r rig) batchOf(state world.State) *objective.Batch {
	scores := r.models.Now.Scores(r.source.Draw(state, 0, 0, r.Games))
	r.Loss.Begin(nil)
	b := r.Loss.Batch()
	b.Put(objective.Scores, world.Matrix(b.Tape(), vocabulary, scores))
	for _, own := range r.source.Own() {
		b.Put(own.Name, b.Tape().Full(own.Shape[0], own.Shape[1], 0.1))
	}
	r.source.Complete(r.models)
	return b
}

func eachLoss(t *testing.T, f func(t *testing.T, name string)) {
	for _, name := range objective.Names() {
		if d, _ := objective.Lookup(name); d.Policy != nil && d.Policy.World == "letters" {
			t.Run(name, func(t *testing.T) { f(t, name) })
		}
	}
}

// Equal rewards, empty answers, no pair and log-ratios of ±1e4 give finite values and gradients.
func TestGuards(t *testing.T) {
	silent := func(move int) float64 { return 1e4 * bit(move%vocabulary == end) }
	eachLoss(t, func(t *testing.T, name string) {
		for what, c := range map[string]struct {
			writer, now table
			pairing     string
		}{
			"empty answers": {silent, silent, "adjacent"},
			"no pair":       {silent, random(1, 1), "tests"},
			"huge ratios":   {random(1, 1e4), random(2, 1e4), "tournament"},
		} {
			r := newRig(t, name, 2, 6, map[string]any{"pairing": c.pairing})
			r.models.Now, r.models.Reference = modelOf{c.writer, r.letters}, modelOf{c.writer, r.letters}
			state, err := r.source.Advance(nil, r.models, world.Moment{})
			if err != nil {
				t.Fatal(err)
			}
			r.models.Now = modelOf{c.now, r.letters}
			r.batchOf(state)
			value, grads := r.Loss.Take(objective.Scores)
			if slices.ContainsFunc(append(grads[0].Data(), value), func(x float64) bool { return !(math.Abs(x) < math.MaxFloat32) }) {
				t.Errorf("%s: value %v, or its gradient, is no float32", what, value)
			}
		}
	})
}

// A worker that takes a rollout over computes what its author would, whatever it did before.
func TestRolloutsMove(t *testing.T) {
	eachLoss(t, func(t *testing.T, name string) {
		author, heir := newRig(t, name, 16, 6, nil), newRig(t, name, 16, 6, nil)
		heir.models.Now = modelOf{random(9, 1), heir.letters}
		heir.roll(t)
		state, err := author.source.Advance(nil, author.models, world.Moment{Number: 1})
		if err != nil {
			t.Fatal(err)
		}
		gradient := func(r rig) []float64 {
			r.models.Now = modelOf{random(4, 1), r.letters}
			r.batchOf(state)
			_, grads := r.Loss.Take(objective.Scores)
			return grads[0].Data()
		}
		if g := gradient(author); !slices.Equal(g, gradient(heir)) || slices.Max(g) == 0 {
			t.Error("the gradients differ, or are 0")
		}
	})
}

// old is of the policy that sampled, ref of the shadow and initial of the start.
func TestWhoseProbabilities(t *testing.T) {
	for _, c := range []struct {
		loss, column string
		seed         uint64
	}{{"grpo", "old", 1}, {"inpo", "initial", 2}, {"inpo", "ref", 3}, {"grpo", "logp", 4}} {
		r := newRig(t, c.loss, 2, 6, nil)
		state, _ := r.source.Advance(nil, r.models, world.Moment{})
		r.models.Now = modelOf{random(4, 1), r.letters}
		b := r.batchOf(state)
		r.Loss.Take()
		want := new(policy).load(modelOf{random(c.seed, 1), r.letters}.Scores(r.x))
		for i, got := range b.Get(c.column).Data() {
			near(t, c.column, got, rowOf(want.logp, int(b.Get("state").Data()[i]))[int(b.Get("token").Data()[i])], 1e-6)
		}
	}
}

// gather is f of every game of a rollout.
func (r rig) gather(t *testing.T, f func(g *game) float64) (all []float64) {
	r.roll(t)
	for i := range r.games {
		all = append(all, f(&r.games[i]))
	}
	return all
}

func TestWriters(t *testing.T) {
	first := func(hyper map[string]any) (rig, []float64) {
		r := newRig(t, "dpo", 3000, 8, hyper)
		return r, r.gather(t, func(g *game) float64 { return r.gold(g.group[0]) })
	}
	r, rewards := first(nil)
	plain := r.overall(&r.reference, r.expected)
	agrees(t, "reference", rewards, plain)
	_, mixed := first(map[string]any{"from": "mixture", "mixture": 1.0})
	if !slices.Equal(mixed, rewards) {
		t.Error("a mixture of the reference alone writes other answers than the reference")
	}
	r, rewards = first(map[string]any{"from": "policy"})
	agrees(t, "policy", rewards, r.overall(&r.now, r.expected))
	_, rewards = first(map[string]any{"candidates": 16, "group": 2})
	if mean, _ := prefer.Moments(rewards); mean < plain+0.3 {
		t.Errorf("rejection sampling has the reward %v, the reference %v", mean, plain)
	}
}

func TestLabels(t *testing.T) {
	r := newRig(t, "dpo", 4000, 16, map[string]any{"sharpness": 0.0, "length_bias": 100.0, "flips": 0.2})
	longer := r.gather(t, func(g *game) float64 { return float64(len(g.leading()[0].letters()) - len(g.leading()[1].letters())) })
	longer = slices.DeleteFunc(longer, func(d float64) bool { return d == 0 })
	for i, d := range longer {
		longer[i] = bit(d > 0)
	}
	agrees(t, "the longer is chosen", longer, 0.8)

	for pairing, want := range map[string]float64{"adjacent": 4, "tournament": 7, "extremes": 1} {
		r := newRig(t, "dpo", 5, 16, map[string]any{"pairing": pairing, "group": 8})
		agrees(t, pairing, r.gather(t, func(g *game) float64 { return float64(len(g.pairs)) }), want)
	}
}

// With a segment for each token, the advantages of an answer add up to its reward less the value
// of the prompt: exactly with exact values, and less the group's mean in a tree.
func TestSegments(t *testing.T) {
	for _, form := range []string{"chain", "tree"} {
		r := newRig(t, "spo_segment", 1, 3, map[string]any{"oracle": "values", "interval": 1, "segments": form})
		r.models.Now = modelOf{func(move int) float64 { return -50 * bit(move%vocabulary == end) }, r.letters}
		sums, g := r.roll(t).Get("segment_advantage").Reshape(8, 3).SumRows().Data(), &r.games[0]
		value := r.expected(r.chain(&r.now, g.cue()))
		if form == "tree" {
			value, _ = prefer.Moments(scored(g.group, r.gold))
		}
		for i, a := range g.group {
			near(t, form, sums[i], r.gold(a)-value, 1e-6)
			if form == "tree" && (a.token(0) != g.group[i&^3].token(0) || a.token(1) != g.group[i&^1].token(1)) {
				t.Errorf("leaf %d does not begin as its siblings do", i)
			}
		}
	}
}

// Calibration by ratings takes part of a reward model's taste for length away.
func TestCalibration(t *testing.T) {
	taste := func(model string) float64 {
		r := newRig(t, "dpo", 1, 16, map[string]any{"reward_model": model, "length_bias": 0.6})
		r.meet(r.models)
		mean, _ := prefer.Moments(scored(r.survey.answers, func(a answer) float64 { return r.reward(a) - r.reward(a.prefix(4)) }))
		return mean
	}
	if before, after := taste("single"), taste("charm"); !(before > 0 && after < before/2) {
		t.Errorf("the letters after the fourth are worth %v, and %v after calibration", before, after)
	}
}

package rl

import (
	"math"
	"slices"
	"testing"

	"tributary/internal/base/rng"
	"tributary/objective"
)

// begun returns an objective whose batch has the given labels and columns of one number per row.
func begun(t *testing.T, rule string, hyper settings, labels []int, columns map[string][]float64) *objective.Loss {
	t.Helper()
	l, err := objective.New(objective.Config{Rule: rule, Hyper: hyper})
	if err != nil {
		t.Fatal(err)
	}
	l.Begin(labels)
	for name, x := range columns {
		l.Column(name, len(x), 1, x)
	}
	return l
}

// An answer of 4 tokens earns 1, and windows have 2 tokens. The batch is its second window.
func TestCriticLearnsFromWholeAnswers(t *testing.T) {
	zeros, ones := []float64{0, 0}, []float64{1, 1}
	for _, finished := range []float64{0, 1} {
		l := begun(t, "t_ppo", settings{"whole_answers": true, "clip_vf": 0.0}, nil, map[string][]float64{
			"logp": zeros, "old_logp": zeros, "advantages": zeros, "values": zeros, "returns": ones, "finished": {finished, finished},
			"earlier.values": {0, 0, 0}, "earlier.returns": {1, 1, 9}, "earlier.mask": {1, 1, 0}})
		l.Batch().Shape.Steps = 2
		_, g := l.Take("earlier.values", "values")
		if got, x := slices.Concat(g[0].Data(), g[1].Data()), -finished/4; !slices.Equal(got, []float64{x, x, 0, x, x}) {
			t.Errorf("finished %v: the values have the gradients %v, want %v except for the padding", finished, got, x)
		}
	}
}

func TestVoicePPO(t *testing.T) {
	for _, c := range []struct {
		draws []float64
		want  float64
	}{{[]float64{0}, -1.006931}, {[]float64{1}, -0.006931}, {[]float64{0, 0, 0, 1}, -0.756931}} {
		l := begun(t, "voice_grpo", settings{"advantage": "reward", "group": len(c.draws), "ent_coef": 0.01}, []int{0}, map[string][]float64{"actions": c.draws})
		l.Column("logits", 1, 2, []float64{0, 0})
		l.Column("target.logits", 1, 2, []float64{0, 0})
		if got, _ := l.Take("logits"); math.Abs(got-c.want) > 1e-6 {
			t.Errorf("the draws %v have the loss %v, want %v", c.draws, got, c.want)
		}
	}
}

func TestExp3PlusPlusPolicy(t *testing.T) {
	// In round 2 of 2 arms, the rate √(ln 2)/4 is the least of the three bounds on exploration.
	rate := math.Sqrt(math.Ln2) / 4
	if got, want := math.Exp(exp3PlusPlusPolicy([]float64{0, 2}, 2)[1]), (1-2*rate)/(1+math.Exp(2*rate))+rate; math.Abs(got-want) > 1e-12 {
		t.Errorf("early, the worse arm has the probability %v, want %v", got, want)
	}
	// Much later, only the bound of the gap is left.
	const late = 1e12
	if got, want := math.Exp(exp3PlusPlusPolicy([]float64{0, late / 2}, late)[1]), 72*math.Pow(math.Log(late), 2)/late; math.Abs(got/want-1) > 1e-9 {
		t.Errorf("late, the worse arm has the probability %v, want %v", got, want)
	}
}

func TestParetoRegretFalls(t *testing.T) {
	const rounds = 8000
	means, k := [][]float64{{0.3, 0.3}, {0.8, 0.6}, {0.5, 0.9}, {0.5, 0.2}}, rng.New(1, "rewards")
	pull := func(round, arm int) float64 {
		if k.Float64(uint64(round)) < means[arm][0] {
			return 1
		}
		return 0
	}
	ucb := UCB(len(means), rounds, pull)
	for name, pulled := range map[string][]int{"UCB": ucb, "EXP3++": Exp3PlusPlus(len(means), rounds, 1, pull)} {
		if first, last := ParetoRegret(means, pulled[:rounds/4]), ParetoRegret(means, pulled[3*rounds/4:]); last > first/2 {
			t.Errorf("%s: the regret is %v in the first quarter and %v in the last", name, first, last)
		}
	}
	if own, other := ParetoRegret(means, ucb), ParetoRegret(means, Exp3P(len(means), rounds, 1, pull)); own >= other {
		t.Errorf("UCB has the regret %v, and EXP3.P %v", own, other)
	}
}

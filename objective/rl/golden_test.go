package rl

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"testing"

	"tributary/internal/base/solve"
	"tributary/internal/test/golden"
	"tributary/objective"
	"tributary/tape"
)

type (
	record   = golden.Record
	settings = map[string]any
)

func TestGolden(t *testing.T) {
	golden.Records(t, map[string]func(record){
		"gae": replayGAE, "gae_truncation": replayGAE, "gae_masked": replayTokenGAE, "gae_decoupled": replayTokenGAE, "egae": replayTokenGAE, "group_advantage": replayGroups,
		"ppo": replayPPO, "ppo_variants": replayVariants, "a2c_equals_ppo": replayA2C, "ppo_token": replayTokens, "dpo_drift": replayDrift, "lpo_drift": replayLearntDrift,
		"sample_dropout": replayDropout, "mdpo_on": replayMDPO, "ippo": replayIPPO, "voice_grpo": replayVoice, "trpo_step": replayTRPO, "conjugate_gradient": replayCG,
		"rl4co": replayRL4CO, "meta_gradient": replayMeta, "ta_lpg": replayLPG,
		"dae": replayDAE, "dae_offpolicy": replayOffPolicyDAE, "itakura_saito": replayRisk, "robust_bellman": replayRobust, "orchestrated_value": replayOrchestrated,
		"mdpo_off": replayOffPolicyMDPO, "aro_ddpg": replayARO, "vagram": replayVagram, "ailboost": replayBoost, "mahalo": replayMahalo, "oppo": replayOPPO,
		"camrl": replayCAMRL, "sharpe_at_k": replaySharpe, "pareto_regret": replayPareto,
	})
}

// rig is an objective from the registry with a batch from a golden case.
type rig struct {
	record
	l *objective.Loss
	b *batch
}

// open makes the objective with those of the case's hyper-parameters that it has, and more. Every
// list of the case becomes a column.
func open(r record, name string, more settings) rig {
	d, _ := objective.Lookup(name)
	hyper := settings{}
	for _, h := range d.Hypers {
		if x := cmp.Or(r.Of("hyper")[h.Name], r.Of("hyper")[h.Name+"_"]); x != nil {
			hyper[h.Name] = x
		}
	}
	if on, ok := hyper["normalize"].(bool); ok {
		hyper["normalize"] = normalize[on]
	}
	maps.Copy(hyper, more)
	l, err := objective.New(objective.Config{Rule: name, Hyper: hyper})
	if err != nil {
		r.Fatal(err)
	}
	l.Loss = golden.Recorded(name, l.Loss)
	return rig{l: l, b: l.Batch()}.on(r)
}

var normalize = map[bool]string{true: "rank", false: "none"}

// policyOnly is for cases with given advantages and without a critic.
var policyOnly = settings{"normalize": "none", "vf_coef": 0.0}

// on begins a batch with the lists of another record.
func (g rig) on(r record) rig {
	g.record = r
	g.l.Begin(nil)
	for name := range r.Values {
		if n := len(r.List(name)); n > 0 && len(r.Flat(name)) >= n && len(r.Flat(name))%n == 0 {
			g.put(name, n, r.Flat(name))
		}
	}
	return g
}

func (g rig) put(name string, rows int, x []float64) value {
	g.b.Put(name, g.b.Tape().Matrix(rows, len(x)/rows, x))
	return g.b.Get(name)
}

func (g rig) column(name string, x []float64) value { return g.put(name, len(x), x) }

func (g rig) zeros(rows int, names ...string) {
	for _, name := range names {
		g.column(name, make([]float64, rows))
	}
}

// rename gives columns second names: pairs of new and old.
func (g rig) rename(pairs ...string) {
	for p := range slices.Chunk(pairs, 2) {
		g.b.Put(p[0], g.b.Get(p[1]))
	}
}

// games turns matrices of game × step into columns.
func (g rig) games(names ...string) {
	g.b.Shape.Steps = len(g.Rows(names[0])[0])
	for _, name := range names {
		g.column(name, g.Flat(name))
	}
}

func (g rig) loss() value { return g.l.Loss(g.b).Mean() }

func (g rig) grad(y value, by string) []float64 { return slices.Clone(gradient(y, g.b.Get(by)).Data()) }

// check compares a loss, unless name is empty, and its gradients with grad_NAME.
func (g rig) check(y value, name string, by ...string) {
	g.Helper()
	if name != "" {
		g.Want(name, y.Float())
	}
	for _, x := range by {
		g.Want("grad_"+x, g.grad(y, x))
	}
}

func scaled(k float64, x []float64) []float64 { return addScaled(make([]float64, len(x)), k, x) }

// shorten clips a gradient to a length as torch does, with its eps.
func shorten(g []float64, length, eps float64) []float64 {
	return scaled(min(1, length/(math.Sqrt(solve.Dot(g, g))+eps)), g)
}

// adam returns a function that moves w by a gradient.
func adam(w []float64, rate, eps float64) func(g []float64) {
	m, v, t := make([]float64, len(w)), make([]float64, len(w)), 0.0
	return func(g []float64) {
		t++
		for i, x := range g {
			m[i], v[i] = 0.9*m[i]+0.1*x, 0.999*v[i]+0.001*x*x
			w[i] -= rate * m[i] / (1 - math.Pow(0.9, t)) / (math.Sqrt(v[i]/(1-math.Pow(0.999, t))) + eps)
		}
	}
}

// where are the rows of x, of equal length, that a mask keeps.
func where(mask, x []float64) (out []float64) {
	n := len(x) / len(mask)
	for i, keep := range mask {
		if keep == 1 {
			out = append(out, x[i*n:][:n]...)
		}
	}
	return out
}

func replayCAMRL(r record) {
	reference, ranking := TransferTerms(new(tape.Tape).Column(r.Flat("transfer_row")), r.Flat("losses"), r.Int("task"), r.Of("hyper").Float("mu"))
	r.Want("term_reference", reference.Float())
	r.Want("term_ranking", ranking.Float())
	i, f := r.In("indicator"), r.In("frank_wolfe")
	i.Want("value", MultiTaskProbability(i.Int("episode"), r.Flat("losses"), i.Flat("normalised_losses")))
	for row, k := range []int{0, 1, 5} {
		f.Same("step", FrankWolfe(f.Flat("x"), f.Flat("gradient"), f.Float("radius"), k), f.Rows("after_steps")[row])
	}
}

func replaySharpe(r record) {
	for _, at := range r.Each("at_k") {
		got := SharpeAtK(r.Flat("estimates"), r.Flat("true_values"), r.Of("hyper").Float("behaviour_value"), at.Int("k"))
		if word := at.Text("sharpe"); word == "" {
			at.Want("sharpe", got)
		} else if (word == "inf") != math.IsInf(got, 1) || (word != "inf") != math.IsNaN(got) {
			r.Errorf("got %v, want %s", got, word)
		}
	}
}

func replayPareto(r record) {
	r.Want("pareto_pseudo_regret", ParetoRegret(r.Rows("means"), golden.Get[[]int](r.Values, "arms")))
	r.Want("adversarial_pareto_regret", ParetoGap(r.Rows("cumulative_rewards"), r.Flat("player_reward")))
}

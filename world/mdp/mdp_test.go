package mdp

import (
	"math"
	"strings"
	"testing"

	"tributary/internal/base/solve"
	"tributary/internal/test/golden"
)

func TestGolden(t *testing.T) {
	golden.Records(t, map[string]func(golden.Record){"env_tabular": replayTables, "starc": replaySTARC})
}

func table(r golden.Record, name string) [][][]float64 {
	return golden.Get[[][][]float64](r.Values, name)
}

func replayTables(r golden.Record) {
	p, policy, gamma := Process{table(r, "transition"), table(r, "reward")}, r.Rows("policy"), r.Of("hyper").Float("gamma")
	for suffix, v := range map[string][]float64{"": p.Values(policy, gamma), "_optimal": p.Optimal(gamma)} {
		r.Want("V"+suffix, v)
		r.Want("Q"+suffix, each(len(v), func(s int) []float64 { return p.Q(s, v, gamma) }))
	}
	r.Want("advantage", p.Advantages(policy, gamma))
	if a := r.In("average"); r.Has("average") {
		rho, v := Process{table(a, "transition"), table(a, "reward")}.Average(policy)
		a.Want("rho", rho)
		a.Want("differential_V", v)
	}
	if a := r.In("risk_averse"); r.Has("risk_averse") {
		a.Want("V", p.RiskAverse(policy, a.Float("alpha")))
	}
	for _, move := range r.Each("trajectory") {
		next, reward := p.Move(move.Int("state"), move.Int("action"), move.Flat("uniform")[1])
		move.Want("next", next)
		move.Want("reward", reward)
	}
}

func replaySTARC(r golden.Record) {
	policy, gamma, forms := r.Rows("policy"), r.Of("hyper").Float("gamma"), map[string]map[string][]float64{}
	for name := range r.Of("rewards") {
		p, want := Process{table(r, "transition"), table(r.In("rewards"), name)}, r.In("canonical").In(name)
		forms[name] = map[string][]float64{"val": p.Advantages(policy, gamma), "minimal": p.Minimal(gamma), "epic": p.EPIC(gamma)}
		for form, x := range forms[name] {
			want.Want(form, x)
		}
		want.Want("val_potential", p.Shaped(p.Values(policy, gamma), gamma).Reward)
	}
	for pair := range r.Of("starc") {
		a, b, _ := strings.Cut(pair, "|")
		for kind := range r.Of("starc").Of(pair) {
			form, norm, _ := strings.Cut(kind, "-")
			r.In("starc").In(pair).Want(kind, Distance(forms[a][form], forms[b][form], map[string]float64{"l1": 1, "l2": 2, "inf": math.Inf(1)}[norm]))
		}
		if epic := r.Of("epic"); epic.Has(pair) { // squared: the reference takes the root of a rounding error
			r.Same(pair, math.Pow(Distance(forms[a]["epic"], forms[b]["epic"], 2)/2, 2), math.Pow(epic.Float(pair), 2))
		}
	}
}

func TestValuesOfBoyansChainAreLinear(t *testing.T) {
	p, features := Boyan()
	for s, v := range p.Optimal(1) {
		if want := solve.Dot(features[s], []float64{-24, -16, -8, 0}); v != want || p.Terminal(s) != (s == 12) {
			t.Errorf("state %d has the value %v, want %v", s, v, want)
		}
	}
}

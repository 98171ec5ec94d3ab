package shard

import (
	"math"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/layout"
	"tributary/optim"
)

// stepWith pushes step t of all ranks, with headers that edit has changed.
func (s *story) stepWith(t uint64, edit func(h *wire.Header)) {
	for rank := range s.cfg.Ranks {
		for _, m := range s.messages(s.contribute(rank, t)) {
			edit(&m.h)
			s.send(m.to, m.h, m.payload)
		}
	}
	s.settle()
}

// stateOf returns the parameters and all optimizer state of a tensor at version v.
func (s *story) stateOf(tensor int, v uint64) (state []float64) {
	t := &s.cfg.Layout.Tensors[tensor]
	var parts []snapshot.Section
	for _, sh := range s.shards {
		parts = append(parts, sh.sections(v)...)
	}
	for _, p := range parts {
		for i, x := range p.F32 {
			if at := p.Lo + i; at >= t.Offset && at < t.Offset+t.Len {
				state = append(state, float64(x))
			}
		}
		if p.Name == "tensor/"+t.Name+"/r" || p.Name == "tensor/"+t.Name+"/v" {
			state = append(state, p.F64...)
		}
	}
	return state
}

func TestUnusedTensorKeepsValuesAndState(t *testing.T) {
	const w, out = 0, 3
	for _, rule := range []string{"adamw", "rmsprop", "adafactor", "torch_adafactor", "muon", "lamb"} {
		var results [][]float32
		for _, shards := range []int{1, 3} {
			cfg := sgdJob(t, 3, 4)
			if cfg.Rule = newRule(t, rule, map[string]any{"weight_decay": 0.1}); cfg.Rule.Spec().Reductions() > 0 {
				cfg.Closing = byReduction
			}
			s := newStory(t, cfg, shards)
			s.step(0)
			outBefore, wBefore := s.stateOf(out, 1), s.stateOf(w, 1)
			s.stepWith(1, func(h *wire.Header) {
				if h.Unused = wire.Bitmap([]int{w, out}); h.Rank == 1 {
					h.Unused = wire.Bitmap([]int{out})
				}
			})
			s.at(2)
			if !slices.Equal(s.stateOf(out, 2), outBefore) {
				t.Errorf("%s on %d shards: a tensor that no rank used has changed", rule, shards)
			}
			if slices.Equal(s.stateOf(w, 2), wBefore) {
				t.Errorf("%s on %d shards: a tensor that one rank used has not changed", rule, shards)
			}
			s.step(2)
			if slices.Equal(s.stateOf(out, 3), outBefore) {
				t.Errorf("%s on %d shards: the tensor is still skipped in the next step", rule, shards)
			}
			results = append(results, s.parameters())
		}
		sameBits(t, rule+" on 3 shards and on 1", results[1], results[0])
	}
}

func TestShadowFollowsUnusedTensor(t *testing.T) {
	cfg := sgdJob(t, 2, 4)
	var err error
	if cfg.Rule, err = optim.Shadow(cfg.Rule, optim.ShadowSpec{Rate: 1, Every: 2}); err != nil {
		t.Fatal(err)
	}
	s := newStory(t, cfg, 2)
	s.step(0)
	s.stepWith(1, func(h *wire.Header) { h.Unused = wire.Bitmap([]int{0}) })
	shadow := s.vector(func(sh *Shard) []float32 { return sh.model.Slot(1, 0) })
	sameBits(t, "the shadow after its copy", shadow[:8], s.parameters()[:8])
}

func TestRatesOfLowestRankReplaceSchedule(t *testing.T) {
	job := func(lr0, lr1 float64) Config {
		cfg := sgdJob(t, 3, 2)
		cfg.Layout.Tensors[3].Group = 1
		var err error
		if cfg.Rule, err = optim.Groups([]optim.GroupRule[float32]{{Rule: cfg.Rule, LR: lr0}, {Rule: cfg.Rule, LR: lr1}}); err != nil {
			t.Fatal(err)
		}
		cfg.LR = func(uint64) float64 { return lr0 }
		return cfg
	}
	want, got := newStory(t, job(0.5, 0.125), 2), newStory(t, job(0.01, 0.01), 2)
	want.step(0)
	got.stepWith(0, func(h *wire.Header) { h.Rates = wire.RatesOf([]float64{0.5, 0.125 + float64(h.Rank)}) })
	sameBits(t, "parameters", got.parameters(), want.parameters())

	for _, bad := range []wire.Rates{"short", wire.RatesOf([]float64{1, -1}), wire.RatesOf([]float64{math.NaN()}), wire.RatesOf([]float64{math.Inf(1)})} {
		got.stepWith(1, func(h *wire.Header) { h.Rates = bad })
		if got.at(1); got.last().Code != wire.ErrBadShape {
			t.Errorf("rates %q: the answer is %v", bad, got.last().Code)
		}
	}
}

// A job whose lowest rank overrides the values of group 1 equals a job that has those values.
func TestOverridesOfLowestRankReplaceHyperParameters(t *testing.T) {
	for _, rule := range []string{"sgd", "rmsprop", "adam", "adamw", "amsgrad"} {
		group := func(decay, momentum float64) optim.GroupRule[float32] {
			hyper := map[string]any{"weight_decay": decay, "betas": []float64{momentum, 0.99}}
			if rule == "sgd" || rule == "rmsprop" {
				hyper = map[string]any{"weight_decay": decay, "momentum": momentum}
			}
			return optim.GroupRule[float32]{Rule: newRule(t, rule, hyper), LR: 1}
		}
		job := func(decay, momentum float64, shards int) *story {
			cfg := sgdJob(t, 3, 16)
			cfg.Layout.Tensors[3].Group = 1
			var err error
			if cfg.Rule, err = optim.Groups([]optim.GroupRule[float32]{group(0.1, 0.9), group(decay, momentum)}); err != nil {
				t.Fatal(err)
			}
			return newStory(t, cfg, shards)
		}
		set := func(decay, momentum float64) func(*wire.Header) {
			return func(h *wire.Header) {
				h.Rates = h.Rates.With(wire.Override{Group: 1, Name: optim.OverrideWeightDecay, Value: decay + float64(h.Rank)})
				h.Rates = h.Rates.With(wire.Override{Group: 1, Name: optim.OverrideMomentum, Value: momentum})
			}
		}
		a, b := job(0.3, 0.5, 1), job(0, 0.8, 3)
		for step := range uint64(12) {
			if step < 3 {
				a.step(step)
				b.stepWith(step, set(0.3, 0.5))
			} else { // An override must not outlast its step.
				a.stepWith(step, set(0, 0.8))
				b.step(step)
			}
		}
		b.at(12)
		sameBits(t, rule, b.parameters(), a.parameters())
	}
}

func TestOverridesThatCannotBeHonouredAreRefused(t *testing.T) {
	for rule, lists := range map[string][][]float64{
		"lion": {{-1, 0, 0.1}},
		"sgd":  {{-2, 0, 0.5}},
		"adam": {{-2, 0, 1}, {-1, 0, -1}, {-1, 0, math.NaN()}, {-1, 0, math.Inf(1)}, {-1, 1, 0}, {-1, 0.5, 0}, {-3, 0, 0}, {-5, 0, math.NaN()}, {-7, 0, 0}, {-1, 0}, {-1, 0, 0, 1}},
	} {
		for _, list := range lists {
			cfg := sgdJob(t, 1, 2)
			cfg.Rule = newRule(t, rule, nil)
			s := newStory(t, cfg, 1)
			s.stepWith(0, func(h *wire.Header) { h.Rates = wire.RatesOf(list) })
			if s.at(0); s.last().Code != wire.ErrBadShape {
				t.Errorf("%s, %v: the answer is %v", rule, list, s.last().Code)
			}
		}
	}
}

func TestFederatedClientsCannotOverride(t *testing.T) {
	h := wire.Header{Rates: wire.Rates("").With(wire.Override{Name: optim.OverrideWeightDecay, Value: 0.1})}
	for clients, refused := range map[int]bool{0: false, 5: true} {
		cfg := sgdJob(t, 1, 2)
		cfg.Clients = clients
		s := &Shard{core: &core{cfg: cfg, spec: cfg.Rule.Spec()}}
		if text := s.checkDirectives(&h); (text != "") != refused {
			t.Errorf("with %d clients the answer is %q", clients, text)
		}
	}
}

func TestFederatedRoundUsesOnlyUnanimousRates(t *testing.T) {
	// A rate of 0 stands for a client that sends none.
	run := func(mode string, scheduled float64, rates [3]float64) *story {
		cfg := sgdJob(t, 3, 2)
		cfg.Layout = newLayout(t, 8, layout.Tensor{Name: "w", Shape: []int{5, 7}})
		cfg.Federated, cfg.Agg = true, aggregate.InFixedPoint(cfg.Agg, 1000, 100)
		cfg.LR = func(uint64) float64 { return scheduled }
		setRate := func(h *wire.Header) {
			if rates[h.Rank] > 0 {
				h.Rates = wire.RatesOf([]float64{rates[h.Rank]})
			}
		}
		if mode == "all clients" {
			s := newStory(t, cfg, 2)
			s.stepWith(0, setRate)
			return s
		}
		if cfg.Closing, cfg.Clients = byDecision, 7; mode == "beyond memory" {
			cfg.Tickets = 3
		}
		s := newStory(t, cfg, 2)
		s.auto = false
		s.decide(ledger.Decision{Kind: ledger.Open, View: 2, Ranks: members(3), Round: &ledger.Round{Clients: []int{0, 5, 6}}})
		if s.stepWith(0, setRate); cfg.Tickets > 0 {
			s.decide(ledger.Decision{Kind: ledger.Count, Ranks: members(3)})
		}
		s.decide(ledger.Decision{Kind: ledger.Close, Ranks: members(3)})
		return s
	}
	for _, mode := range []string{"all clients", "sampled", "beyond memory"} {
		for rates, want := range map[[3]float64]float64{{}: 0.5, {9, 0, 0}: 0.5, {0, 0, 9}: 0.5, {9, 8, 9}: 0.5, {9, 9, 9}: 9} {
			s := run(mode, 0.5, rates)
			s.at(1)
			if !slices.Equal(s.parameters(), run(mode, want, [3]float64{}).parameters()) {
				t.Errorf("%s: with the rates %v, the round does not have the rate %v", mode, rates, want)
			}
			if got := s.shards[0].RatesIgnored(); got != (want == 0.5 && rates != [3]float64{}) {
				t.Errorf("%s: with the rates %v, RatesIgnored is %v", mode, rates, got)
			}
		}
	}
}

package shard

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/optim"
)

// jobWith returns a job of two ranks with a constant rate.
func jobWith(t *testing.T, rule optim.Rule[float32]) Config {
	cfg := sgdJob(t, 2, 9)
	cfg.Rule, cfg.LR = rule, func(uint64) float64 { return 0.1 }
	if rule.Spec().Reductions() > 0 {
		cfg.Closing = byReduction
	}
	return cfg
}

// A tensor whose first gradient comes in step 2 gets the updates of a job that begins with that step's gradients.
func TestLateTensorCountsItsOwnUpdates(t *testing.T) {
	const out = 3
	for _, name := range []string{"sgd", "adam", "adamw", "amsgrad", "adamax", "nadam", "radam", "adagrad", "adafactor", "torch_adafactor"} {
		hyper := map[string]map[string]any{"sgd": {"momentum": 0.9, "dampening": 0.5}, "adagrad": {"lr_decay": 0.5}}[name]
		rule, err := optim.Groups([]optim.GroupRule[float32]{{Rule: newRule(t, name, hyper), LR: 1}, {Rule: newRule(t, name, hyper), LR: 1}})
		if err != nil {
			t.Fatal(err)
		}
		cfg := jobWith(t, rule)
		cfg.CountsByTensor = true
		late, fresh := newStory(t, cfg, 3), newStory(t, cfg, 1)
		late.stepWith(0, func(h *wire.Header) { h.Unused = wire.Bitmap([]int{out}) })
		late.push(contribution{rank: 0, step: 1, examples: 1}, contribution{rank: 1, step: 1, examples: 1}) // no gradients at all
		for step := range uint64(3) {
			late.step(step + 2)
			for rank := range cfg.Ranks {
				c := fresh.contribute(rank, step+2)
				c.step = step
				fresh.push(c)
			}
		}
		late.at(5)
		from := cfg.Layout.Tensors[out].Offset
		sameBits(t, name, late.parameters()[from:], fresh.parameters()[from:])

		var parts []snapshot.Section
		for _, sh := range late.shards {
			parts = append(parts, sh.sections(5)...)
		}
		var missed []float32
		for _, sh := range newStory(t, cfg, 2).shards {
			if err := sh.model.Restore(5, false, nil, parts); err != nil {
				t.Fatal(err)
			}
			for ci := range sh.cfg.Chunks.Len() {
				missed = append(missed, sh.model.Slot(len(rule.Spec().Slots), ci)...)
			}
		}
		want := slices.Concat(slices.Repeat([]float32{1}, from), slices.Repeat([]float32{2}, cfg.Layout.P-from))
		sameBits(t, name+": the missed updates on another number of shards", missed, want)
	}
}

func TestPushBoundsTheMeanGradient(t *testing.T) {
	clipped := func(c optim.ClipSpec) Config {
		rule, err := optim.Clip(newRule(t, "sgd", nil), c)
		if err != nil {
			t.Fatal(err)
		}
		return jobWith(t, rule)
	}
	want, got := newStory(t, clipped(optim.ClipSpec{Value: 0.25, Norm: 0.5}), 1), newStory(t, clipped(optim.ClipSpec{Norm: 1e38}), 3)
	want.step(0)
	got.stepWith(0, func(h *wire.Header) {
		h.Rates = h.Rates.With(wire.Override{Name: optim.OverrideClipNorm, Value: 0.5}).With(wire.Override{Name: optim.OverrideClipValue, Value: 0.25})
	})
	got.at(1)
	sameBits(t, "parameters", got.parameters(), want.parameters())
}

func TestPushClampsATensorBeforeTheUpdate(t *testing.T) {
	cfg := jobWith(t, newRule(t, "sgd", nil))
	s := newStory(t, cfg, 3)
	want := s.parameters()
	for i := range want[:cfg.Layout.Tensors[0].Len] {
		want[i] = min(max(want[i], -0.125), 0.25)
	}
	s.stepWith(0, func(h *wire.Header) {
		h.Rates = wire.RatesOf([]float64{0}).With(wire.Override{Name: optim.OverrideLow, Value: -0.125}).With(wire.Override{Name: optim.OverrideHigh, Value: 0.25})
	})
	s.at(1)
	trained := cfg.Layout.Tensors[2].Offset
	sameBits(t, "parameters", s.parameters()[:trained], want[:trained])
}

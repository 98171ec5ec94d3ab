package shard

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/layout"
)

// The accountant covers only the noisy sum, so nothing else that the clients send may change the model.
func TestPrivateRoundIgnoresUnanimousRates(t *testing.T) {
	run := func(setRates func(*wire.Header)) *story {
		cfg := sgdJob(t, 3, 2)
		cfg.Layout = newLayout(t, 8, layout.Tensor{Name: "w", Shape: []int{5, 7}})
		cfg.Federated = true
		cfg.Agg = privacy.NewMean[float32](&privacy.Plan{Settings: privacy.Settings{Expected: 3, Clip: 1, Noise: 1}})
		cfg.Secret = privacy.Key{1}
		cfg.Closing = decidedSums
		cfg.Clients = 7
		s := newStory(t, cfg, 2)
		s.auto = false
		s.decide(ledger.Decision{Kind: ledger.Open, View: 2, Ranks: members(3), Round: &ledger.Round{Clients: []int{0, 5, 6}}})
		s.stepWith(0, setRates)
		s.decide(ledger.Decision{Kind: ledger.Close, Ranks: members(3)})
		s.at(1)
		return s
	}
	scheduled := run(func(*wire.Header) {})
	got := run(func(h *wire.Header) { h.Rates = wire.RatesOf([]float64{9}) })
	if !slices.Equal(got.parameters(), scheduled.parameters()) {
		t.Error("the clients' rate has changed the model")
	}
	if !got.shards[0].RatesIgnored() {
		t.Error("the shard does not report that it has ignored the rates")
	}
}

package model

import (
	"errors"
	"testing"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
)

// TestPrivateStep checks that the directives in a client's push do not reach a private step, and that such a step cannot
// be solved without a key.
func TestPrivateStep(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{4}}}, 4)
	if err != nil {
		t.Fatal(err)
	}
	rule, err := optim.New[float32]("sgd", nil)
	if err != nil {
		t.Fatal(err)
	}
	agg := privacy.NewMean[float32](&privacy.Plan{Settings: privacy.Settings{Clip: 1, Noise: 1, Expected: 1}})
	m := New(Config{Update: protocol.Update{Rule: rule, Agg: agg, LR: func(uint64) float64 { return 0.5 }}, Layout: l, Chunks: layout.Range{Hi: 1},
		Ranks: 1, Most: 1, Versions: 2, Steps: 2, Alloc: func(n int) Memory { return Memory{Data: make([]float32, n)} }})
	sc, err := m.BeginWith(0, 1, []aggregate.Meta{{Examples: 9, Loss: 3}}, Directives{Rates: []float64{7}, Unused: []byte{1}})
	if err != nil || sc.K.LR != 0.5 || sc.unused(0) || sc.Agg.Rows[0] != (aggregate.Meta{}) {
		t.Fatalf("the step is %+v, %v", sc, err)
	}
	if err := m.Solve(sc); !errors.Is(err, aggregate.ErrNoSecret) {
		t.Errorf("solving without a key: %v", err)
	}
}

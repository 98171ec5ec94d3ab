package model

import (
	"slices"
	"testing"

	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/layout"
	"tributary/optim"
)

// A part of a slot that only some tensors have is found in whatever section
// covers it, as is that of any other.
func TestFillSlot(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{5, 7}}, {Name: "b", Shape: []int{9}}, {Name: "out", Shape: []int{3, 11}}}, 8)
	if err != nil {
		t.Fatal(err)
	}
	rule, err := optim.New[float32]("adafactor", nil)
	if err != nil {
		t.Fatal(err)
	}
	all := snapshot.Section{Range: layout.Range{Lo: 0, Hi: l.P}}
	for i := range l.P {
		all.F32 = append(all.F32, float32(i))
	}
	partial := 0
	for _, chunks := range l.Shards(3) {
		m := newState(l, chunks, rule.Spec(), 1, func(n int) Memory { return Memory{Data: make([]float32, n)} }, func(n int) []float32 { return make([]float32, n) })
		for i := range m.slots {
			if m.slots[i].at == nil {
				continue
			}
			if n := m.fillSlot(i, all); n != len(m.slots[i].data) {
				t.Errorf("slot %d: filled %d of %d", i, n, len(m.slots[i].data))
			}
			protocol.EachBlock(l, chunks, func(b layout.Block, _ *layout.Tensor) {
				if x := m.span(i, b.Tensor, b.Lo, b.Hi); x != nil {
					partial++
					if !slices.Equal(x, all.F32[b.Lo:b.Hi]) {
						t.Errorf("slot %d of %v is %v", i, b, x)
					}
				}
			})
		}
	}
	if partial == 0 {
		t.Error("adafactor has no slot of some tensors alone")
	}
}

package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
)

// findings returns what each shard has last reported about identical contributions.
func (s *story) findings() []string {
	found := make([]string, len(s.shards))
	for _, o := range s.coord {
		if o.H.Kind == wire.Report {
			found[o.H.Shard] = o.H.Same
		}
	}
	return found
}

func TestSameData(t *testing.T) {
	const pair = "ranks 0 and 2"
	for _, closing := range []round.Closing{streaming, byReduction, byDecision} {
		t.Run(fmt.Sprint(closing), func(t *testing.T) {
			cfg := sgdJob(t, 3, 100)
			cfg.Closing = closing
			s := newStory(t, cfg, 2)
			step := uint64(0)
			// Rank 2 pushes the gradient of rank 0, and then change alters the gradients.
			run := func(change func(g0, g1, g2 []float32)) {
				c0, c1, c2 := s.contribute(0, step), s.contribute(1, step), s.contribute(2, step)
				copy(c2.g[role.Grad], c0.g[role.Grad])
				change(c0.g[role.Grad], c1.g[role.Grad], c2.g[role.Grad])
				s.push(c2, c1, c0)
				step++
			}
			want := func(when string, found ...string) {
				t.Helper()
				if got := s.findings(); !slices.Equal(got, found) {
					t.Errorf("%s: shards report %q, want %q", when, got, found)
				}
			}
			same := func(_, _, _ []float32) {}
			differInShard1 := func(_, _, g2 []float32) { g2[len(g2)-1]++ }
			zeroButForBuffers := func(g0, g1, g2 []float32) {
				for _, g := range [][]float32{g0, g1, g2} {
					clear(g[:44])
					clear(g[47:])
				}
			}
			run(same)
			s.tick(time.Second)
			want("after one step", "", "")
			run(same)
			want("after two steps, without a tick", pair, pair)
			run(differInShard1)
			run(same)
			s.tick(time.Second)
			want("after a step that differed in shard 1", pair, "")
			run(zeroButForBuffers)
			run(zeroButForBuffers)
			want("after gradients of zero", protocol.AllZero, protocol.AllZero)
		})
	}
}

package e2e

import (
	"slices"
	"testing"

	"tributary/internal/test/tier"
	"tributary/job"
)

// PPO, a target that follows, GRPO and iterated DPO give the same bits on any cluster, and after kills.
// A rollout lasts 7
// updates, an iteration 9 and a checkpoint 10, so ranks move and resume between two epochs, with
// a reference that has changed since they sampled.
func TestPolicySameBits(t *testing.T) {
	t.Parallel()
	for name, sets := range map[string][]string{
		"ppo":          {"world={name: cartpole, games: 2, steps: 8, epochs: 7}", "objective={rule: ppo, hyper: {normalize: all, hidden: 64}}"},
		"target":       {"world={name: pendulum, games: 2, steps: 8, epochs: 7, replay: 3}", "objective={rule: aro_ddpg, hyper: {layers: 1}}"},
		"grpo":         {"objective={rule: grpo, hyper: {kl: 0.05}}"},
		"iterated dpo": {"objective=dpo", "optimizer.shadow={rate: 1, every: 9, extrapolate: 0.3}"},
	} {
		on := func(t *testing.T, more ...string) *job.Spec {
			return smallJob(t, slices.Concat([]string{"world={name: letters, games: 16, epochs: 7}", "optimizer.schedule={kind: constant}", "chunk=48", "shards=3"}, sets, more)...)
		}
		if name != "grpo" && !tier.IsLong() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			want := reference(t, on(t, "steps=30", "workers=1", "shards=1", "servers=1"))
			same(t, reference(t, on(t, "steps=30", "workers=2")), want)
			same(t, reference(t, on(t, "steps=30", "workers=4")), want)
		})
		t.Run(name+" with kills", func(t *testing.T) {
			t.Parallel()
			p := killPlan{moments: []moment{midPush, pulling, midPush, serving}, then: []string{gone, fresh}}
			p.runOn(t, on(t, "steps=1000000", "window=1", "workers=3"), 1)
		})
	}
}

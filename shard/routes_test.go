package shard

import (
	"testing"
	"time"

	"tributary/optim"
)

func clipped(t tb, rule optim.Rule[float32], c optim.ClipSpec) optim.Rule[float32] {
	t.Helper()
	r, err := optim.Clip(rule, c)
	if err != nil {
		t.Fatalf("clip: %v", err)
	}
	return r
}

func TestMessagesOfSums(t *testing.T) {
	const shards = 10 // The three trainable tensors lie on 5, 2 and 5 of them.
	adam := newRule(t, "adam", nil)
	for name, c := range map[string]struct {
		rule optim.Rule[float32]
		want int
	}{
		"norm":       {clipped(t, adam, optim.ClipSpec{Norm: 1}), 2 * 9},
		"barrier":    {adam, 2 * 9},
		"tensors":    {newRule(t, "lamb", nil), 20 + 2 + 20 + 2*5},
		"two passes": {sumsRule{}, 2*(20+2+20) + 2*5},
	} {
		cfg := sgdJob(t, 1, 2)
		cfg.Closing, cfg.Rule = byReduction, c.rule
		s, x := newStory(t, cfg, shards), newTwin(cfg)
		for step := range cfg.Steps {
			sent := 0
			s.lose = func(envelope) bool { sent++; return false }
			s.step(step)
			x.step(s.contribute(0, step))
			s.equal(x)
			if sent != c.want {
				t.Errorf("%s: step %d took %d messages, want %d", name, step, sent, c.want)
			}
		}
	}
}

// Shard 1 shares no tensor with the last shard, and must wait for it all the same.
func TestSumsOfTensorsHaveABarrier(t *testing.T) {
	cfg := sgdJob(t, 1, 1)
	cfg.Closing, cfg.Rule = byReduction, newRule(t, "lamb", nil)
	s := newStory(t, cfg, 10)
	for _, m := range s.messages(s.contribute(0, 0))[:9] {
		s.send(m.to, m.h, m.payload)
	}
	s.tick(time.Second)
	s.at(0)
	s.step(0)
	s.at(1)
}

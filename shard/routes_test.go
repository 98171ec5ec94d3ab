package shard

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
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

// restartWith starts timeline 2, in which shard k finds the abilities that of returns.
func (s *story) restartWith(of func(k int) ledger.Abilities) {
	s.n++
	for k, sh := range s.shards {
		s.do(k, sh.hear(ledger.Decision{N: s.n, Kind: ledger.Begin, Timeline: 2, Epochs: s.epochs(), Abilities: of(k)}, s.now))
	}
}

func TestMessagesOfSums(t *testing.T) {
	const shards = 10 // The three trainable tensors lie on 5, 2 and 5 of them.
	adam := newRule(t, "adam", nil)
	for name, c := range map[string]struct {
		rule      optim.Rule[float32]
		abilities ledger.Abilities
		want      int
	}{
		"norm":          {clipped(t, adam, optim.ClipSpec{Norm: 1}), ledger.SolverSums, 2 * 9},
		"barrier":       {adam, ledger.SolverSums, 2 * 9},
		"tensors":       {newRule(t, "lamb", nil), ledger.SolverSums, 20 + 2 + 20 + 2*5},
		"two passes":    {sumsRule{}, ledger.SolverSums, 2*(20+2+20) + 2*5},
		"older servers": {sumsRule{}, 0, 2 * 10 * 9},
	} {
		cfg := sgdJob(t, 1, 2)
		cfg.Closing, cfg.Rule = byReduction, c.rule
		s, x := newStory(t, cfg, shards), newTwin(cfg)
		s.restartWith(func(int) ledger.Abilities { return c.abilities })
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

// An older coordinator drops the abilities from the record, so any subset of the shards may start without them.
func TestShardsAgreeOnTheExchange(t *testing.T) {
	for informed := range 1 << 4 {
		cfg := sgdJob(t, 1, 2)
		cfg.Closing, cfg.Rule, cfg.Piece = byReduction, sumsRule{}, 7
		s, x := newStory(t, cfg, 4), newTwin(cfg)
		s.restartWith(func(k int) ledger.Abilities { return ledger.Abilities(informed>>k) & ledger.SolverSums })
		s.lose = func(e envelope) bool {
			if informed == 0 && wire.ExchangeOf(&e.h).ViaSolver {
				t.Fatal("an older server would misread this message")
			}
			return false
		}
		for step := range cfg.Steps {
			s.step(step)
			for range 5 {
				s.tick(time.Second)
			}
			s.at(step + 1)
			x.step(s.contribute(0, step))
			s.equal(x)
		}
	}
}

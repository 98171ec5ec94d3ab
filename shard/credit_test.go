package shard

import (
	"slices"
	"testing"

	"tributary/comm/wire"
)

// A worker that heeds no window gets a plain answer for all that exceeds it, and the
// shard holds no more than its ranks' shares. What is sent again counts as if nothing
// had been.
func TestCredit(t *testing.T) {
	cfg := sgdJob(t, 2, 2)
	cfg.Window = 2
	s := newStory(t, cfg, 1)
	x := newTwin(s.cfg)
	sh, chunks := s.shards[0], cfg.Layout.Chunks()
	share := uint64(cfg.Window * 4 * cfg.Layout.ChunkLen)
	for step := range cfg.Steps {
		zero, one := s.contribute(0, step), s.contribute(1, step)
		x.step(zero, one)
		s.acks = nil
		before := sh.Stats().NoRoom
		s.push(zero)
		if got := sh.Stats(); got.Staged != share || got.NoRoom-before != uint64(chunks-cfg.Window) || len(s.acks) != chunks-cfg.Window {
			t.Errorf("step %d: %d bytes staged, want %d; %d of %d chunks had no room, and %d answers", step, got.Staged,
				share, got.NoRoom-before, chunks, len(s.acks))
		}
		for _, h := range s.acks {
			if h.Code != wire.ErrBusy || h.Credit != uint32(cfg.Window) || h.RetryMillis == 0 || int(h.Chunk) < cfg.Window {
				t.Errorf("answer %+v", h)
			}
		}
		// The other rank begins with what should come last: room is for what the next
		// updates need, so that it cannot keep the step from closing.
		last := s.messages(one)
		slices.Reverse(last)
		for range chunks {
			for _, m := range last {
				s.send(m.to, m.h, m.payload)
				if got := sh.Stats().Staged; got > 2*share {
					t.Fatalf("%d bytes staged, two ranks may have %d", got, 2*share)
				}
			}
			s.push(zero)
		}
		s.at(step + 1)
	}
	s.equal(x)
	s.balanced()
}

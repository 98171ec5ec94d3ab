package shard

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
)

// An entry of the log names every tensor of a contribution by its checksum, not only
// that of the first role, so that the fault simulation can audit all of them.
func TestEntryNamesRoles(t *testing.T) {
	cfg := sgdJob(t, 2, 1)
	cfg.Closing, cfg.Rule = byReduction, sumsRule{} // of two roles
	s := newStory(t, cfg, 1)
	want := map[string]bool{}
	for r := range cfg.Ranks {
		for _, m := range s.messages(s.contribute(r, 0)) {
			want[key(int(m.h.Chunk), r, m.h.Role, m.h.CRC)] = true
		}
	}
	s.step(0)
	for _, e := range s.shards[0].LogSince(0) {
		got := map[string]bool{}
		for _, in := range e.Inputs {
			got[key(in.Chunk, in.Rank, in.Role, in.CRC)] = true
		}
		if len(got) != len(want) {
			t.Errorf("entry %d names %d tensors, want %d", e.N, len(got), len(want))
		}
		for k := range want {
			if !got[k] {
				t.Errorf("entry %d lacks %s", e.N, k)
			}
		}
	}
}

func key(chunk, rank int, r role.Role, crc uint32) string {
	return string(wire.Bytes64([]float64{float64(chunk), float64(rank), float64(r), float64(crc)}))
}

// The time from a chunk's first contribution to its last does not count when the
// clock began, nor what came early for a later step.
func TestSkew(t *testing.T) {
	cfg := sgdJob(t, 2, 2)
	cfg.Staleness = 1
	s := newStory(t, cfg, 1)
	s.now = time.Hour
	for _, at := range []struct {
		rank int
		step uint64
	}{{0, 0}, {0, 1}, {1, 1}, {1, 0}} { // step 1 is complete before step 0
		s.now += time.Second
		s.push(s.contribute(at.rank, at.step))
	}
	chunks := uint64(cfg.Layout.Chunks())
	if got, want := s.shards[0].Stats().SkewNanos, chunks*uint64(3*time.Second+2*time.Second); got != want {
		t.Errorf("skew %v, want %v", time.Duration(got), time.Duration(want))
	}
}

// A state that is missing is asked for once and not by every chunk that lacks it, and
// again after growing waits: it may be large and under way.
func TestStateAskedOnce(t *testing.T) {
	cfg := sgdJob(t, 1, 1)
	cfg.RankState = true
	s := newStory(t, cfg, 1)
	s.step(0)
	asked := func() (n int) {
		for _, h := range s.acks {
			if h.Kind == wire.AskState {
				n++
			}
		}
		return n
	}
	if n := asked(); n != 1 {
		t.Errorf("asked %d times for one state", n)
	}
	for range 100 { // ten seconds
		s.tick(100 * time.Millisecond)
	}
	if n := asked(); n < 5 || n > 12 {
		t.Errorf("asked %d times in ten seconds", n)
	}
}

package shard

import (
	"encoding/binary"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
)

// secureStory is a job of three ranks with a secure sum on one shard.
func secureStory(t *testing.T) *story {
	t.Helper()
	cfg := sgdJob(t, 3, 2)
	cfg.Closing, cfg.Push, cfg.SecureSum = byDecision, wire.Masked, &protocol.SecureSum{}
	cfg.Agg = aggregate.InFixedPointSummed(cfg.Agg, 0, 1000, 1000)
	s := newStory(t, cfg, 1)
	s.cfg.Push = wire.F32 // The story makes plain pushes, which pushMasked rewrites.
	return s
}

// pushMasked sends the push m with zeros as its values and with the given check word.
func (s *story) pushMasked(m envelope, values int, check int64) {
	payload := binary.LittleEndian.AppendUint64(make([]byte, 8*values), uint64(check))
	m.h.Encoding, m.h.CRC = wire.Masked, wire.Checksum(payload)
	s.send(m.to, m.h, payload)
}

func TestMasksMustCancelInEveryChunk(t *testing.T) {
	for rest := range int64(2) {
		s := secureStory(t)
		for rank, check := range []int64{1 << 62, 1 << 62, -1 << 63} {
			for _, m := range s.messages(s.contribute(rank, 0)) {
				if int(m.h.Chunk) == s.cfg.Layout.Chunks()-1 {
					check += rest
				}
				s.pushMasked(m, int(m.h.Count), check)
			}
		}
		s.settle()
		_, version := s.shards[0].Versions()
		failure := s.shards[0].failure
		if strings.Contains(failure, "do not cancel") != (rest != 0) || (version == 0) != (rest != 0) {
			t.Errorf("with a rest of %d, the shard has version %d and the failure %q", rest, version, failure)
		}
		if l := s.shards[0].log; l.Next != l.Applied {
			t.Errorf("with a rest of %d, the log has a step that was not applied", rest)
		}
	}
}

func TestSecureSumTakesOnlyMaskedPushes(t *testing.T) {
	s := secureStory(t)
	m := s.messages(s.contribute(0, 0))[0]
	if s.pushMasked(m, int(m.h.Count)-1, 0); s.last().Code != wire.ErrBadShape {
		t.Errorf("a short push gets %+v", s.last())
	}
	if s.send(m.to, m.h, m.payload); s.last().Code != wire.ErrBadEncoding {
		t.Errorf("a plain push gets %+v", s.last())
	}
}

package client

import (
	"math"
	"slices"

	"tributary/comm/wire"
	"tributary/protocol"
)

// A server sends a broadcast through the broker only if a worker that serves a rank has no direct connection. A worker
// that served none when a version was published, such as one that sat out a federated round, may therefore have missed
// it. It asks at once instead of waiting for its timer. The question costs no tensor if the version is on its way.

const (
	noRanks    = math.MaxUint64 // Session.servesFrom of a worker that serves no rank
	ifMissedID = 1              // Seq of that question and of its answers
)

// askIfMissed asks each shard, once, about its first missing chunk of a version that may have been broadcast before
// this worker served a rank.
func (s *Session) askIfMissed(v *version) {
	if !v.broadcast || v.questioned || v.v > s.servesFrom {
		return
	}
	v.questioned = true
	h := s.header(wire.Pull)
	h.Step, h.Seq = v.v, ifMissedID
	for k, r := range s.ranges {
		if i := slices.Index(v.got[r.Lo:r.Hi], false); i >= 0 {
			s.pull(h, k, r.Lo+i, protocol.AskedFor)
		}
	}
}

// answersIfMissed reports whether m answers askIfMissed. If its chunk is still missing, the version is pulled.
func (s *Session) answersIfMissed(m *wire.Message, v *version) bool {
	if s.async() || m.Seq != ifMissedID {
		return false
	}
	v.broadcast = v.broadcast && v.got[m.Chunk]
	return true
}

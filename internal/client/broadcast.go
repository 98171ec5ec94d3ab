package client

import (
	"math"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// A server broadcasts through the broker only if a worker that serves a rank has no direct connection. A worker that
// served no rank when a version was published, for example between federated rounds, may therefore have missed it. It
// probes the shards at once instead of waiting for its timer. The probe transfers no tensor.

const noRanks = math.MaxUint64 // rankSet.servesFrom of a worker that serves no rank

// askIfMissed asks each shard, once, about its first missing chunk of a version that may have been broadcast before
// this worker served a rank, or before the job resumed.
func (p *pulls) askIfMissed(v *version) {
	if !v.broadcast || v.questioned || v.v > p.ranks.servesFrom && !p.mayBeRestored(v.v) {
		return
	}
	v.questioned = true
	h := p.header(wire.Pull)
	h.Step = v.v
	wire.MissedProbe{}.Put(&h)
	for k, r := range p.ranges {
		if i := slices.Index(v.got[r.Lo:r.Hi], false); i >= 0 {
			p.pull(h, k, r.Lo+i, protocol.AskedFor)
		}
	}
}

// mayBeRestored reports whether some chunks may have version n from the checkpoint of a stop in place. Shards do not
// broadcast those.
func (p *pulls) mayBeRestored(n uint64) bool {
	return p.led.Base.Timeline != 0 && p.plan.Streaming && n <= p.led.Base.Step+1+uint64(p.plan.Staleness)
}

// handleIfMissed reports whether m is a reply to askIfMissed. If the probed chunk is still missing, it switches v from
// waiting for a broadcast to pulling.
func (p *pulls) handleIfMissed(m *wire.Message, v *version) bool {
	if _, ok := wire.MissedProbeOf(&m.Header); !ok || p.async() {
		return false
	}
	v.broadcast = v.broadcast && v.got[m.Chunk]
	return true
}

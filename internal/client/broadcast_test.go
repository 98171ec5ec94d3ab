package client

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// No shard broadcasts the chunks that the checkpoint of a stop in place holds ahead. The worker needs no timer for them.
func TestChunksAheadOfTheCheckpointArePulledAtOnce(t *testing.T) {
	x := newScript(t, func(p *plan.Worker) { p.Broadcast = true }).member(0)
	x.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 3, Epochs: []uint64{10, 11, 12}})
	x.here(3)
	x.give(3, all()...)
	x.take()
	x.said(wire.Pull)
	x.push(0, 3)
	probes := x.said(wire.Pull)
	if len(probes) != x.plan.Shards {
		t.Fatalf("the probes are %+v", probes)
	}
	x.fromShard(0, wire.Header{Kind: wire.Sent, Step: 4, Seq: probes[0].Seq}, nil)
	if !slices.ContainsFunc(x.said(wire.Pull), func(h wire.Header) bool { return h.Step == 4 && h.Chunk == 0 && h.Probe == 0 }) {
		t.Error("the chunk is not pulled")
	}
}

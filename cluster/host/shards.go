package host

import (
	"maps"
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
)

// place starts and stops local shards to match the current timeline's placement. No shard starts twice in one timeline,
// because the second instance would lack the steps of the first.
func (h *Host) place() {
	owners := h.Placement()
	if n := len(owners.Owners); n > h.cfg.Layout.Chunks() || n != len(h.led.Epochs) {
		owners = ledger.Placement{} // no coordinator would decide such a placement
	}
	reopens := h.led.Finished && h.flags&roster.Reopens != 0
	mine := func(k int) bool {
		o := owners.Owner(k)
		return o == h.cfg.Self || reopens && o.Node == h.cfg.Self.Node
	}
	for _, k := range h.Shards() {
		if !mine(k) || h.shards[k] != h.led.Epochs[k] {
			delete(h.shards, k)
			h.out(Out{Kind: Stop, Shard: k})
		}
	}
	for k := range owners.Owners {
		if _, runs := h.shards[k]; runs || !mine(k) {
			continue
		}
		kind := Start
		if owners.Owner(k) != h.cfg.Self {
			kind = Reopen
		}
		h.shards[k] = h.led.Epochs[k]
		h.out(Out{Kind: kind, Shard: k, Record: &ledger.Record{State: h.led.State}})
	}
}

// Shards returns the sorted IDs of the shards that run on this server.
func (h *Host) Shards() []int { return slices.Sorted(maps.Keys(h.shards)) }

// Failed notifies the host that a local shard has exited unexpectedly. The server continues under the new process
// identity as, which makes the coordinator start a new timeline.
func (h *Host) Failed(as ledger.Server, now time.Duration) []Out {
	h.enter(now)
	h.cfg.Self = as
	h.flags &^= roster.Reopens
	h.place()
	h.call()
	return h.settle()
}

// Superseded reports whether the current timeline uses a newer process of this node, and returns that process.
func (h *Host) Superseded() (by ledger.Server, is bool) {
	for _, s := range h.led.Servers {
		if s.Node == h.cfg.Self.Node && s.After(h.cfg.Self) {
			return s, true
		}
	}
	return by, false
}

// Runs reports whether shard k runs on this server with the given epoch (its fencing token).
func (h *Host) Runs(k int, epoch uint64) bool { return h.shards[k] == epoch }

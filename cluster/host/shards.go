package host

import (
	"maps"
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
)

// place makes the shards that run here those that the timeline names. None starts twice in one
// timeline: the second would lack the steps of the first.
func (h *Host) place() {
	owners := h.Placement()
	if n := len(owners.Owners); n > h.cfg.Layout.Chunks() || n != len(h.led.Epochs) {
		owners = ledger.Placement{} // no coordinator has decided that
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

// Shards are those that run here.
func (h *Host) Shards() []int { return slices.Sorted(maps.Keys(h.shards)) }

// Failed hears that a shard has ended by itself. The server goes on as a later process, for which
// the coordinator begins another timeline.
func (h *Host) Failed(as ledger.Server, now time.Duration) []Out {
	h.enter(now)
	h.cfg.Self = as
	h.flags &^= roster.Reopens
	h.place()
	h.call()
	return h.settle()
}

// Superseded reports whether the timeline names a later process of this node than this one, and
// which.
func (h *Host) Superseded() (by ledger.Server, is bool) {
	for _, s := range h.led.Servers {
		if s.Node == h.cfg.Self.Node && s.After(h.cfg.Self) {
			return s, true
		}
	}
	return by, false
}

// Runs reports whether shard k runs here under an epoch.
func (h *Host) Runs(k int, epoch uint64) bool { return h.shards[k] == epoch }

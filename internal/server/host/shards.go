package host

import (
	"maps"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// replica describes a primary or a backup that runs on this server.
type replica struct {
	epoch    uint64 // the shard's epoch when the replica started
	timeline uint64 // the latest timeline that it belongs to
	paired   bool   // the shard has a backup
}

// place starts and stops local shards to match the current placement. A shard restarts within a timeline only from the
// copy of a handover, which has the steps so far. A replica that survives a failover keeps running.
func (h *Host) place() {
	owners := h.Placement()
	if n := len(owners.Owners); n > h.cfg.Layout.Chunks() || n != len(h.led.Epochs) {
		owners = ledger.Placement{} // no coordinator would decide such a placement
	}
	reopens := h.led.Finished && h.flags&roster.Reopens != 0
	named := func(k int) bool {
		b, paired := owners.Backup(k)
		return owners.Owner(k) == h.cfg.Self || paired && b == h.cfg.Self
	}
	mine := func(k int) bool { return named(k) || reopens && owners.Owner(k).Node == h.cfg.Self.Node }
	tell := func(kind OutKind, k int) {
		h.out(Out{Kind: kind, Shard: k, Self: h.cfg.Self, Record: &ledger.Record{State: h.led.State}})
	}
	h.followHandover()
	for _, k := range h.Shards() {
		r := h.shards[k]
		if !mine(k) || r.timeline != h.led.Timeline && r.epoch != h.led.Epochs[k] {
			delete(h.shards, k)
			h.out(Out{Kind: Stop, Shard: k})
			continue
		}
		_, paired := owners.Backup(k)
		if h.shards[k] = (replica{r.epoch, h.led.Timeline, paired}); r.paired && !paired {
			tell(Reassign, k)
		}
	}
	for k := range owners.Owners {
		if _, runs := h.shards[k]; runs || !mine(k) {
			continue
		}
		_, paired := owners.Backup(k)
		if h.shards[k] = (replica{h.led.Epochs[k], h.led.Timeline, paired}); named(k) {
			tell(Start, k)
		} else {
			tell(Reopen, k)
		}
	}
}

// Shards returns the sorted IDs of the shards whose primary or backup runs on this server.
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

// Runs reports whether shard k runs on this server and was started with the given epoch (its fencing token).
func (h *Host) Runs(k int, epoch uint64) bool { return h.shards[k].epoch == epoch }

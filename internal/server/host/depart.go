package host

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// SetDeparting says whether the server's disk may be gone soon. While that is so, the other servers copy its checkpoint
// files, the latest first. Unlike [Host.Leave], it moves no shard. The driver repeats the call while it waits.
func (h *Host) SetDeparting(departs bool, now time.Duration) []Out {
	h.enter(now)
	was := h.flags
	if h.flags &^= roster.Departs; departs {
		h.flags |= roster.Departs
	}
	if parts, _ := h.Uncopied(); h.flags != was || departs && parts > 0 {
		h.call()
	}
	return h.settle()
}

// Uncopied returns how many of this server's checkpoint files still lack copies on servers that stay. If none of those
// can take a copy, trouble says why.
func (h *Host) Uncopied() (parts int, trouble string) {
	if !h.read || h.cfg.OneMachine {
		return 0, ""
	}
	able := 0
	for _, s := range h.servers.All() {
		switch {
		case s.Node == h.cfg.Self.Node || !s.KeepsCopies(h.now):
		case s.Trouble == "":
			able++
		default:
			trouble = fmt.Sprintf("%s cannot store a copy: %s", s.Node, s.Trouble)
		}
	}
	if able > 0 {
		trouble = ""
	} else if trouble == "" {
		trouble = "no server that stays answers"
	}
	if !h.listed || h.servers.Outdated(h.wokeAt, h.now) {
		return max(1, len(h.files)), trouble
	}
	for _, f := range h.usable() {
		if h.mayResumeFrom(f.Cut) && h.kept(f.Part) < max(1, min(roster.Copies, able)) {
			parts++
		}
	}
	return parts, trouble
}

// mayResumeFrom reports whether id is the initial state, a retained checkpoint, or the checkpoint of a stop.
func (h *Host) mayResumeFrom(id ledger.CheckpointID) bool {
	if roster.Pending(id, &h.led.State) {
		return h.led.Stopped && id.Step == h.led.StopAt && h.servers.PartsOf(id) >= h.led.Parts(id, h.cfg.Shards)
	}
	return id == ledger.CheckpointID{} || slices.Contains(h.led.Cuts, id)
}

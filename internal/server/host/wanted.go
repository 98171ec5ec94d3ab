package host

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// wantedParts is the set of checkpoint parts for which [Host.myCopy] is true. A change of files concerns only their own
// parts. All parts are examined only when the servers or the recorded checkpoints change.
type wantedParts struct {
	parts    map[ledger.Part]bool
	changed  bool // parts has changed since the host last started fetches
	outdated bool // all parts must be examined again
	alive    int  // the number of live servers when they last were
}

// observe enters a heartbeat in the roster, and examines the parts that it changes. It reports whether this is the
// first heartbeat of its process.
func (h *Host) observe(b *roster.Beat) (first bool) {
	var was roster.Server
	known := h.servers.Get(b.Node)
	if known != nil {
		was = *known
	}
	wasAlive := known.Alive(h.now)
	first = h.servers.Observe(b, h.now)
	is := h.servers.Get(b.Node)
	if !wasAlive || (was.Trouble == "") != (is.Trouble == "") {
		h.wanted.outdated = true // This waits for the next look, because many servers may start together.
	}
	if (was.Flags^is.Flags)&(roster.Leaving|roster.Unfit|roster.Departs|roster.LowDisk) != 0 {
		h.examineAllNow()
	}
	if !slices.Equal(is.Files, was.Files) {
		for p := range is.Files.Changes(was.Files) {
			h.examine(p)
		}
	}
	return first
}

// examine decides whether the server wants a copy of part p.
func (h *Host) examine(p ledger.Part) {
	h.wanted.changed = true
	if p.Shard < h.led.Parts(p.Cut, h.cfg.Shards) && h.myCopy(p) {
		h.wanted.parts[p] = true
	} else {
		delete(h.wanted.parts, p)
	}
}

// examineAllNow makes the current call examine all parts before it starts fetches.
func (h *Host) examineAllNow() {
	h.wanted.outdated = true
	h.lookAt = 0
}

// refreshWanted examines all parts if they are outdated, or a server has fallen silent.
func (h *Host) refreshWanted() {
	alive := h.countAlive(h.now)
	if !h.wanted.outdated && alive == h.wanted.alive {
		return
	}
	h.wanted = wantedParts{parts: map[ledger.Part]bool{}, alive: alive}
	for id := range h.servers.Checkpoints() {
		for _, p := range h.parts(id) {
			h.examine(p)
		}
	}
}

// excuse subtracts d from the silence of all servers, which may bring some back to life.
func (h *Host) excuse(d, now time.Duration) {
	alive := h.countAlive(now)
	h.servers.Delay(d)
	h.wanted.outdated = h.wanted.outdated || h.countAlive(now) != alive
}

func (h *Host) countAlive(now time.Duration) (n int) {
	for _, s := range h.servers.All() {
		if s.Alive(now) {
			n++
		}
	}
	return n
}

// of returns the wanted parts of checkpoint id, in the order of their shards.
func (w *wantedParts) of(id ledger.CheckpointID) (parts []ledger.Part) {
	for p := range w.parts {
		if p.Cut == id {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b ledger.Part) int { return a.Shard - b.Shard })
	return parts
}

package host

import (
	"cmp"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// heartbeats holds what a host has told the other servers.
type heartbeats struct {
	seq    uint64
	said   roster.Beat // the last heartbeat
	saidAt time.Duration

	greetAfter time.Duration // the earliest time for another extra heartbeat to a new process
	slept      bool          // The host has been asleep since its last heartbeat.
}

// Calm reports whether the next tick can wait for [roster.BeatEvery], because no timeout can expire before that.
func (h *Host) Calm() bool {
	self := h.servers.Get(h.cfg.Self.Node)
	announced := self != nil && self.Repeats(&h.said) && !h.handover.underway()
	return announced && h.confirmedUntil-h.now >= roster.BeatEvery && !h.led.Behind() && h.flags&roster.Leaving == 0
}

// greet sends a heartbeat early for a new process, which does not know this server. If many processes start together,
// the later ones get the next regular heartbeat.
func (h *Host) greet() {
	if h.now >= h.greetAfter {
		h.greetAfter = h.now + roster.BeatEvery
		h.said = roster.Beat{}
	}
}

// describeSelf returns the server's present state, and enters it in the roster.
func (h *Host) describeSelf() roster.Beat {
	b := roster.Beat{Server: h.cfg.Self, Seq: h.seq, Flags: h.flags, Memory: h.memory, Trouble: cmp.Or(h.unfit, h.trouble),
		Timeline: h.listedIn, Files: h.usable(), Notice: h.noticeLeft(),
		Handover: h.handover.progress()}
	if h.leads {
		b.Flags |= roster.Leads
	}
	if h.copying() {
		b.Flags |= roster.Copying
	}
	if h.hasSpoiledPart() {
		b.Flags |= roster.Spoiled
	}
	if h.now < h.calls {
		b.Flags |= roster.Calls
	}
	if was := h.servers.Get(b.Node); was != nil && slices.Equal(was.Files, b.Files) {
		b.Files = was.Files
	} else {
		b.Files = slices.Clone(b.Files)
	}
	h.observe(&b)
	return b
}

// beat sends a heartbeat if one is due, or if the server's state has changed in a way that others may wait for.
func (h *Host) beat() {
	b := h.describeSelf()
	same := b.Repeats(&h.said)
	if h.now-h.saidAt < roster.BeatEvery && (same || h.canWait(&b)) {
		return
	}
	// The first heartbeat after a sleep is sent immediately.
	repeats := same && !h.slept && b.Notice == 0
	h.slept = false
	h.seq++
	b.Seq = h.seq
	h.said, h.saidAt = b, h.now
	header, payload := b.Encode(h.cfg.Job)
	header.Submission = h.cfg.Submission
	h.out(Out{Kind: ToServers, H: header, Tail: payload, Repeats: repeats})
}

// canWait reports whether the changes in b can be combined with later ones, until the next regular heartbeat. That is so
// for a new file while more files are about to follow. The last one is announced at once, so that no checkpoint waits
// for a timer.
func (h *Host) canWait(b *roster.Beat) bool {
	was := &h.said
	if b.Server != was.Server || (b.Flags^was.Flags)&^roster.Copying != 0 || b.Timeline != was.Timeline || h.led.Finished {
		return false
	}
	for p := range b.Files.Changes(was.Files) {
		if was.Files.Has(p) || !h.expectsMoreAfter(p) {
			return false
		}
	}
	return true
}

// expectsMoreAfter reports whether this server will probably get further files soon after the new file p.
func (h *Host) expectsMoreAfter(p ledger.Part) bool {
	if !roster.Pending(p.Cut, &h.led.State) {
		return h.busy > 0
	}
	if _, wrote := h.shards[p.Shard]; !wrote {
		return h.busy > 0 || h.servers.PartsOf(p.Cut) < h.led.Parts(p.Cut, h.cfg.Shards)
	}
	for k := range h.shards {
		if !h.files.Has(ledger.Part{Cut: p.Cut, Shard: k}) {
			return true
		}
	}
	return false
}

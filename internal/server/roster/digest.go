package roster

import (
	"crypto/sha256"
	"time"

	"tributary/comm/wire"
)

// If every server received every other server's heartbeats, their number would grow with the square of the servers. So
// the coordinator's beacon carries a digest of its roster. A server whose own roster has the same digest takes the
// beacon in place of those heartbeats.

// overdueAfter is the longest silence of a live server that a digest may cover. The others must notice a failure
// themselves, and need the rest of [SilentAfter] to receive heartbeats again.
const overdueAfter = 2*BeatEvery + 100*time.Millisecond

// hash returns a hash of what b means to other servers. It leaves out the sequence number and the memory,
// which either change all the time or never change within a process.
func (b *Beat) hash() uint64 {
	_, payload := (&Beat{Flags: b.Flags, Trouble: b.Trouble, Files: b.Files}).Encode("")
	for _, x := range []uint64{b.Process, b.Run, b.Timeline} {
		payload = le.AppendUint64(payload, x)
	}
	sum := sha256.Sum256(append(payload, b.Node...))
	return le.Uint64(sum[:])
}

// Digest summarizes the live servers and their files.
func (r *Roster) Digest(now time.Duration) (d wire.RosterDigest) {
	for _, s := range r.all {
		if s.Alive(now) {
			d.Hash += s.hashed
			d.Silence = max(d.Silence, now-s.Heard)
		}
	}
	return d
}

// Confirm reports whether the coordinator's digest matches this roster, and no server's heartbeat is overdue. If so,
// each live server counts as heard when the coordinator last heard the most silent one. A failed server therefore stays
// alive no longer than it does for the coordinator.
func (r *Roster) Confirm(d wire.RosterDigest, now time.Duration) bool {
	if d.Silence > overdueAfter || d.Hash != r.Digest(now).Hash {
		return false
	}
	for _, s := range r.all {
		if s.Alive(now) {
			s.Heard = max(s.Heard, now-d.Silence)
		}
	}
	return true
}

// Reconcile reports whether the coordinator's digest matches this roster, overdue heartbeats or not. If they differ only
// in whether one server is alive, the roster takes the coordinator's view and then matches. A server that was heard a
// moment ago stays alive, because the digest may be older than that.
func (r *Roster) Reconcile(d wire.RosterDigest, now time.Duration) bool {
	own := r.Digest(now).Hash
	if own == d.Hash {
		return true
	}
	for _, s := range r.all {
		switch {
		case s.Alive(now) && own-s.hashed == d.Hash && now-s.Heard >= overdueAfter:
			s.Heard = now - SilentAfter - 1
			return true
		case !s.Alive(now) && own+s.hashed == d.Hash:
			s.Heard = now - overdueAfter
			return true
		}
	}
	return false
}

// KeepAlive keeps the servers that were alive at the time was from falling silent by now, except for the named one. The
// caller does not listen to their heartbeats.
func (r *Roster) KeepAlive(except string, was, now time.Duration) {
	for _, s := range r.all {
		if s.Alive(was) && s.Node != except {
			s.Heard = max(s.Heard, now-overdueAfter)
		}
	}
}

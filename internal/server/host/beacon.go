package host

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/server/roster"
)

// The coordinator's beacon replaces the other servers' repeated heartbeats while its digest matches the host's roster.
// Among few servers, a host listens to them again as soon as a beacon is late or differs. Among many, that would flood
// the brokers just when they are slow, which delays the next beacons too. There a host relies on the coordinator to
// notice failures, and listens again only if their rosters have both stopped changing and still differ.
const (
	confirmedFor = 500 * time.Millisecond // after a matching beacon, among few servers
	reliesFor    = 20 * time.Second       // the same among many
	manyServers  = 8
)

// While the brokers are overloaded, listening may never bring a match. A host among many servers therefore gives up
// after listensFor, and then pauses for so long that its mean rate of messages does not grow with their number.
const (
	listensFor     = roster.SilentAfter + 2*roster.BeatEvery
	pausePerServer = 250 * time.Millisecond
)

// beacons holds what a host has concluded from the coordinator's digests.
type beacons struct {
	confirmedUntil time.Duration
	reliesUntil    time.Duration
	differing      [2]uint64 // the hashes of the last beacon and of the roster, unless they have matched
	listensSince   time.Duration
	pausesUntil    time.Duration
	differSince    time.Duration
}

// NeedsRepeats reports whether the host, or its coordinator, needs the other servers' unchanged heartbeats; see
// [Out.Repeats]. It always needs its own, and all that announce a change.
func (h *Host) NeedsRepeats() bool {
	return h.leads || h.handover.underway() || h.now >= h.confirmedUntil && !h.reliesOnCoordinator()
}

// reliesOnCoordinator reports whether the host leaves it to the coordinator to notice the failures of other servers. It
// does not while that coordinator may end without a successor.
func (h *Host) reliesOnCoordinator() bool {
	return h.now < h.reliesUntil && !h.leads && !h.led.Finished && h.flags&roster.Leaving == 0
}

// passUnheard accounts for the time until now if the host has not listened to repeated heartbeats during it.
func (h *Host) passUnheard(now time.Duration) {
	if h.reliesOnCoordinator() {
		h.servers.KeepAlive(h.Leader(), h.now, now)
	}
	if !h.NeedsRepeats() || h.Asleep() || h.disconnected {
		h.listensSince = now
	}
}

// observeDigest compares the roster with the digest in the coordinator's message m, if that is a beacon.
func (h *Host) observeDigest(m *wire.Message) {
	d, ok := wire.RosterDigestOf(&m.Header)
	if !ok {
		if len(m.Tail) == 0 { // The coordinator goes idle.
			h.reliesUntil = 0
		}
		return
	}
	if len(h.servers.All()) >= manyServers && !h.leads {
		h.reconcile(d)
	}
	if h.servers.Confirm(d, h.now) {
		h.confirmedUntil = h.now + confirmedFor
	}
}

// reconcile decides from the digest d whether a host among many servers relies on the coordinator.
func (h *Host) reconcile(d wire.RosterDigest) {
	alive := h.countAlive(h.now)
	if leader := h.servers.Get(h.Leader()); leader != nil && !h.led.Behind() {
		h.servers.Touch(leader.Server, h.now)
	}
	hashes := [2]uint64{d.Hash, h.servers.Digest(h.now).Hash}
	switch {
	case h.servers.Reconcile(d, h.now):
		h.reliesUntil = h.now + reliesFor
		h.pausesUntil = 0
		h.differing = [2]uint64{}
	case h.now-h.listensSince >= listensFor:
		h.pausesUntil = h.now + time.Duration(len(h.servers.All()))*pausePerServer
		h.reliesUntil = max(h.now+reliesFor, h.pausesUntil)
	case hashes != h.differing:
		h.differing = hashes
		h.differSince = h.now
	case h.now-h.differSince >= confirmedFor && h.now >= h.pausesUntil:
		h.reliesUntil = 0
	}
	h.wanted.outdated = h.wanted.outdated || h.countAlive(h.now) != alive
}

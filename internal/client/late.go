package client

import (
	"slices"

	"tributary/comm/wire"
)

// On a single host, a worker reads parameters directly from the server's memory. The server overwrites a version once
// every rank has pushed on the next one (C3). A worker that was paused and lost its ranks may therefore receive, or
// compute on, an overwritten version. A version tag next to the memory reveals this.

// checkTag reports whether the shared memory that m refers to still held m's version after it was copied. If the memory
// is mapped instead (shown), it saves its tag in v for later checks and returns true.
func (p *pulls) checkTag(v *version, m *wire.Message, shown bool) bool {
	switch {
	case m.Tag == nil:
		return true
	case !shown:
		return wire.Holds(m.Tag, wire.VersionTag(m.Timeline, m.Step))
	case !slices.Contains(v.tags, m.Tag):
		v.tags = append(v.tags, m.Tag)
	}
	return true
}

// forgetGone discards the versions whose shared memory a server has overwritten. It reports whether the application was
// computing on one of them; the application must then pull its work again.
func (p *pulls) forgetGone() (lent bool) {
	for i := range p.vers {
		if v := &p.vers[i]; p.isOverwritten(v) {
			lent = lent || v.lent
			v.used = false
		}
	}
	return lent
}

// readsOverwritten reports whether the application computes on a version that [pulls.forgetGone] would discard.
func (p *pulls) readsOverwritten() bool {
	for i := range p.vers {
		if v := &p.vers[i]; v.lent && p.isOverwritten(v) {
			return true
		}
	}
	return false
}

// isOverwritten reports whether a server has reused shared memory that v maps.
func (p *pulls) isOverwritten(v *version) bool {
	for _, tag := range v.tags {
		if !wire.Holds(tag, wire.VersionTag(p.led.Timeline, v.v)) {
			return true
		}
	}
	return false
}

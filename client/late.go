package client

import (
	"slices"

	"tributary/comm/wire"
)

// On one host a worker reads parameters where their server has them, which writes another
// version there once every rank has pushed on the next one (C3). A worker that stood
// still meanwhile, whose ranks are with others, may have taken a message about a version
// that is gone, or compute on one. The tag beside that memory tells.

// remains reports whether the parameters that m announced were there while they were copied,
// or, when they are shown in place, has that looked at whenever it matters.
func (s *Session) remains(v *version, m *wire.Message, shown bool) bool {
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

// forgetGone forgets versions that servers have written over, and says whether the
// application was computing on one of them. It asks for its work anew, and learns from the
// shards where its ranks are.
func (s *Session) forgetGone() (lent bool) {
	for i := range s.vers {
		v := &s.vers[i]
		for _, tag := range v.tags {
			if !wire.Holds(tag, wire.VersionTag(s.led.Timeline, v.v)) {
				lent = lent || v.lent
				v.used = false
			}
		}
	}
	return lent
}

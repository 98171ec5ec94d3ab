package shard

import (
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// state is the opaque state of a rank or a client. An empty part is nil.
type state [wire.NumStateParts]*statePart

// statePart is the head or the body of a state. Its bytes never change, and the states of several steps may share it.
type statePart struct {
	pieces.Value
	savedAt uint64 // the step of the latest checkpoint that refers to the bytes, or 0
}

// newStatePart returns a part that takes ownership of data.
func newStatePart(data []byte) *statePart {
	if len(data) == 0 {
		return nil
	}
	return &statePart{Value: pieces.NewValue(data)}
}

func (p *statePart) value() pieces.Value {
	if p == nil {
		return pieces.Value{}
	}
	return p.Value
}

// isLarge reports whether a part of x travels in pieces because of its length.
func (s *states) isLarge(x state) bool {
	return s.cfg.InPieces(len(x[wire.StateHead].value().Data)) || s.cfg.InPieces(len(x[wire.StateBody].value().Data))
}

// spareKey names the memory that one part of a rank's next state may reuse.
type spareKey struct {
	rank int
	part wire.StatePart
}

// recycle keeps the memory of a state that rank no longer needs for its next one. Without reuse, every step would leave
// as much garbage as the states have bytes. The states of federated clients outlive their ranks, and are not recycled.
func (s *states) recycle(rank int, x state) {
	for part, p := range x {
		if s.cfg.Clients == 0 && s.cfg.InPieces(len(p.value().Data)) && !s.refersTo(p) {
			s.spare[spareKey{rank, wire.StatePart(part)}] = p
		}
	}
}

// refersTo reports whether a stored or an arriving state has the part p.
func (s *states) refersTo(p *statePart) bool {
	for _, x := range s.byRank {
		if x[wire.StateHead] == p || x[wire.StateBody] == p {
			return true
		}
	}
	for _, x := range s.incoming {
		if x.state[wire.StateHead] == p || x.state[wire.StateBody] == p {
			return true
		}
	}
	return false
}

// buffer returns n bytes, with any contents, for a part of a rank's state.
func (s *states) buffer(k spareKey, n int) []byte {
	p := s.spare[k]
	delete(s.spare, k)
	if p != nil && n <= cap(p.Data) && cap(p.Data) <= n+n/8 && !s.isSaving(p.savedAt) {
		return p.Data[:n]
	}
	return make([]byte, n)
}

package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/protocol"
)

// pushState sends the state that goes with a new contribution, or says "as before" if the
// rank's last one had the same. A shard that holds another asks for it.
func (s *Session) pushState(r *rankState, c *contribution) {
	before := r.state
	if r.state = protocol.IdentifyState(c.State); r.state != before || len(c.State) == 0 || s.plan.Clients > 0 {
		s.sendState(c)
		return
	}
	h := s.header(wire.State)
	h.Rank, h.Step, h.Count, h.CRC, h.Seq = uint32(c.Rank), c.Step+1, before.Count, before.CRC, before.Seq
	s.toShard(s.keeper(c.Rank), h, nil)
}

// sendState sends the whole state.
func (s *Session) sendState(c *contribution) {
	h := s.header(wire.State)
	h.Rank, h.Step, h.CRC = uint32(c.Rank), c.Step+1, wire.Checksum(c.State)
	s.toShard(s.keeper(c.Rank), h, c.State)
}

type stateKey struct {
	rank int
	step uint64
}

type loadedState struct {
	come bool
	data []byte
	code wire.Code
}

// LoadState asks for the opaque state that rank had before step: in a job with rounds,
// that of the client that takes it, while the work is at hand. Loaded hands
// it out when it has come; the caller repeats the question until then.
func (s *Session) LoadState(rank int, step uint64, now time.Duration) []Out {
	s.outs, s.now = s.outs[:0], now
	if s.plan == nil || rank < 0 || rank >= s.plan.Ranks {
		return nil
	}
	for k := range s.loaded {
		if k.rank == rank && k.step != step {
			delete(s.loaded, k) // given up
		}
	}
	k := stateKey{rank, step}
	if r := s.ranks[rank]; s.plan.Clients > 0 && (r == nil || !r.issued || r.next != step) {
		s.loaded[k] = loadedState{come: true, code: wire.ErrGone} // another client took the rank
		return nil
	}
	if !s.loaded[k].come {
		s.loaded[k] = loadedState{}
		h := s.header(wire.AskState)
		h.Rank, h.Step = uint32(rank), step
		s.toShard(s.keeper(rank), h, nil)
	}
	return s.outs
}

// Loaded hands out the answer to LoadState, once. The error is wire.ErrGone
// when the shard holds no such state.
func (s *Session) Loaded(rank int, step uint64) (state []byte, ok bool, err error) {
	k := stateKey{rank, step}
	x := s.loaded[k]
	if !x.come {
		return nil, false, nil
	}
	delete(s.loaded, k)
	if x.code != wire.OK {
		err = fmt.Errorf("state of rank %d at step %d: %w", rank, step, x.code)
	}
	return x.data, true, err
}

func (s *Session) gotState(m *wire.Message) {
	k := stateKey{int(m.Rank), m.Step}
	if r := s.ranks[k.rank]; s.plan.Clients > 0 && (r == nil || m.View < r.since) {
		return // of the client that had the rank before
	}
	if x, asked := s.loaded[k]; !asked || x.come || !m.Sound() || m.Code.Retry() {
		return
	}
	s.loaded[k] = loadedState{true, slices.Clone(m.Tail), m.Code}
}

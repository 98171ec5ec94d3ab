package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/protocol"
)

// pushState sends the rank's application state for the new contribution c. If the state is unchanged, it sends only its
// identity; a shard that holds a different state then requests the whole.
func (rs *rankSet) pushState(r *rankState, c *Contribution) {
	before := r.state
	r.state = protocol.IdentifyState(c.State)
	if r.state != before || len(c.State) == 0 || rs.plan.Clients > 0 {
		rs.sendState(c)
		return
	}
	h := rs.header(wire.State)
	h.Rank, h.Step = uint32(c.Rank), c.Step+1
	wire.SameState{Len: before.Count, Castagnoli: before.CRC, IEEE: before.Seq}.Put(&h)
	rs.toShard(rs.keeper(c.Rank), h, nil)
}

// sendState sends all of c's application state to the shard that stores it.
func (rs *rankSet) sendState(c *Contribution) {
	h := rs.header(wire.State)
	h.Rank, h.Step, h.CRC = uint32(c.Rank), c.Step+1, wire.Checksum(c.State)
	rs.toShard(rs.keeper(c.Rank), h, c.State)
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

// LoadState returns the messages that request the opaque application state that rank had before step. In a job with
// rounds this is the state of the rank's current client, and is available only while the application holds the work.
// The caller repeats the call until [Session.Loaded] returns the state.
func (s *Session) LoadState(rank int, step uint64, now time.Duration) []Out {
	s.beginCall(now)
	if s.plan == nil || rank < 0 || rank >= s.plan.Ranks {
		return nil
	}
	s.ranks.requestState(rank, step)
	return s.outs
}

func (rs *rankSet) requestState(rank int, step uint64) {
	for k := range rs.loaded {
		if k.rank == rank && k.step != step {
			delete(rs.loaded, k) // the caller abandoned that request
		}
	}
	k := stateKey{rank, step}
	if rs.plan.Clients > 0 && rs.issuedFor(rank, step) == nil {
		rs.loaded[k] = loadedState{come: true, code: wire.ErrGone} // another client took the rank
		return
	}
	if !rs.loaded[k].come {
		rs.loaded[k] = loadedState{}
		h := rs.header(wire.AskState)
		h.Rank, h.Step = uint32(rank), step
		rs.toShard(rs.keeper(rank), h, nil)
	}
}

// Loaded returns, once, the state that LoadState requested; ok is false until the reply has arrived. The error is
// wire.ErrGone if the shard holds no such state.
func (s *Session) Loaded(rank int, step uint64) (state []byte, ok bool, err error) {
	return s.ranks.takeState(rank, step)
}

func (rs *rankSet) takeState(rank int, step uint64) (state []byte, ok bool, err error) {
	k := stateKey{rank, step}
	x := rs.loaded[k]
	if !x.come {
		return nil, false, nil
	}
	delete(rs.loaded, k)
	if x.code != wire.OK {
		err = fmt.Errorf("state of rank %d at step %d: %w", rank, step, x.code)
	}
	return x.data, true, err
}

func (rs *rankSet) handleState(m *wire.Message) {
	k := stateKey{int(m.Rank), m.Step}
	if r := rs.served[k.rank]; rs.plan.Clients > 0 && (r == nil || m.View < r.since) {
		return // the state belongs to the rank's previous client
	}
	if x, asked := rs.loaded[k]; !asked || x.come || !m.Sound() || m.Code.Retry() {
		return
	}
	rs.loaded[k] = loadedState{true, slices.Clone(m.Tail), m.Code}
}

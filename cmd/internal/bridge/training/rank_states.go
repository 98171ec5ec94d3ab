package training

import (
	"context"
	"errors"
	"slices"
	"sync"

	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/protocol"
)

// A short state travels in a request or a reply. A longer one, and the body of any state, pass through shared memory: one
// region for heads, and one for bodies.

// statePart selects the head or the body of a state in a request.
type statePart struct {
	Body bool `json:"body"`
}

// stateReply has a short state, or locates a long one.
type stateReply struct {
	*work                    // names the region to unmap, if any
	State       []byte       `json:"state,omitempty"`
	SharedState *sharedState `json:"shared_state,omitempty"`
}

// sharedState locates a part of a state, or the room for one, at the start of a region.
type sharedState struct {
	Region int `json:"region"`
	Bytes  int `json:"bytes"`
}

// rankStates is the part of [Session] that passes the states of ranks between the parent and the worker.
type rankStates struct {
	*member
	areas       [wire.NumStateParts]attach.Area
	freedStates stateBuffers
	shares      [][]byte // the copies of other ranks' shares for the next push
}

func (s *rankStates) close() {
	for part := range s.areas {
		s.areas[part].Close()
	}
}

// stateBuffers holds the memory of pushed states that the worker has freed. The worker's goroutine returns it.
type stateBuffers struct {
	mu   sync.Mutex
	free [][]byte
}

// copyOf returns a copy of data, in freed memory if some has about the right length. Memory of another length is dropped.
func (b *stateBuffers) copyOf(data []byte) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, x := range b.free {
		if len(data) <= cap(x) && cap(x) <= len(data)+len(data)/8 {
			b.free = append(b.free[:i:i], b.free[i+1:]...)
			return append(x[:0], data...)
		}
	}
	if len(b.free) > 0 {
		b.free = append([][]byte(nil), b.free[1:]...)
	}
	return append([]byte(nil), data...)
}

func (b *stateBuffers) put(buffers ...[]byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free = append(b.free, buffers...)
}

func (q statePart) part() wire.StatePart {
	if q.Body {
		return wire.StateBody
	}
	return wire.StateHead
}

type stateMemoryRequest struct {
	statePart
	Bytes int `json:"bytes"`
}

// reserveState returns a region with room for a part of a state.
func (s *rankStates) reserveState(_ context.Context, q *stateMemoryRequest) (stateReply, error) {
	const most = 1 << 44 // It exceeds the memory of any machine.
	if q.Bytes < 1 || q.Bytes > most {
		return stateReply{}, attach.ErrUsage.Errorf("memory for a state of %d bytes", q.Bytes)
	}
	return s.growArea(q.part(), q.Bytes)
}

// growArea makes the region of a part hold at least n bytes. The reply names the region, and any that it replaces.
func (s *rankStates) growArea(part wire.StatePart, n int) (stateReply, error) {
	area := &s.areas[part]
	replaced, err := area.Grow(s.Conn.Memory, n)
	r := stateReply{SharedState: &sharedState{area.Region(), n}}
	if replaced != 0 {
		r.work = &work{Unmap: []int{replaced}}
	}
	return r, err
}

// takeSharedState gives c copies of the parts of its state that the parent has written to shared memory, so that the
// parent may write the next ones at once. It adds the shares of other ranks that [rankStates.takeShare] has kept.
func (s *rankStates) takeSharedState(c *client.Contribution, q *pushRequest) error {
	copies := slices.Clone(s.shares)
	c.Shares = s.shares
	s.shares = nil
	for part, n := range [...]int{wire.StateHead: q.HeadBytes, wire.StateBody: q.BodyBytes} {
		area := s.areas[part].Bytes()
		switch {
		case n < 0 || n > len(area):
			return attach.ErrUsage.Errorf("a state of %d bytes in %d bytes of shared memory", n, len(area))
		case n == 0:
		case wire.StatePart(part) == wire.StateBody:
			c.StateBody = s.freedStates.copyOf(area[:n])
			copies = append(copies, c.StateBody)
		case len(s.worker.Plan().Rule.Phases) > 1: // [ruleState.followRule] pushes the head again after it is freed.
			c.State = append([]byte(nil), area[:n]...)
		default:
			c.State = s.freedStates.copyOf(area[:n])
			copies = append(copies, c.State)
		}
	}
	if len(copies) > 0 {
		c.Free = func(discarded error) {
			if discarded == nil { // Otherwise a connection may still be reading a piece.
				s.freedStates.put(copies...)
			}
		}
	}
	return nil
}

type stateRequest struct {
	statePart
	Rank   int    `json:"rank"`
	Step   uint64 `json:"step"`
	Shared bool   `json:"shared"` // The parent can read the answer from shared memory.
}

// rankState returns a part of the state that a rank saved with its push before step q.Step. There is none at the job's
// start.
func (s *rankStates) rankState(ctx context.Context, q *stateRequest) (stateReply, error) {
	load := s.steps.LoadState
	if q.Body {
		load = s.steps.LoadStateBody
	}
	state, err := load(ctx, q.Rank, q.Step)
	switch {
	case errors.Is(err, wire.ErrGone):
		return stateReply{}, nil
	case err != nil:
		return stateReply{}, err
	case q.Body && len(state) == 0:
		return stateReply{SharedState: &sharedState{}}, nil
	case !q.Body && (!q.Shared || !s.worker.Plan().InPieces(len(state))):
		return stateReply{State: state}, nil
	}
	return s.passShared(q.part(), state)
}

// passHeads returns a reply that has the bytes of some heads, or locates them if they are long.
func (s *rankStates) passHeads(heads []byte) (stateReply, error) {
	if len(heads) <= protocol.MaxStateBytes {
		return stateReply{State: heads}, nil
	}
	return s.passShared(wire.StateHead, heads)
}

func (s *rankStates) passShared(part wire.StatePart, data []byte) (stateReply, error) {
	r, err := s.growArea(part, len(data))
	copy(s.areas[part].Bytes(), data)
	return r, err
}

type shareRequest struct {
	BodyBytes int `json:"body_bytes"`
}

// takeShare keeps the parent's copy of another rank's share for the next push. The parent has written it as a body.
func (s *rankStates) takeShare(_ context.Context, q *shareRequest) error {
	area := s.areas[wire.StateBody].Bytes()
	switch {
	case len(s.shares) >= len(s.now.Shares):
		return attach.ErrUsage.Errorf("the work asks for no further share")
	case q.BodyBytes < 1 || q.BodyBytes > len(area):
		return attach.ErrUsage.Errorf("a share of %d bytes in %d bytes of shared memory", q.BodyBytes, len(area))
	}
	s.shares = append(s.shares, s.freedStates.copyOf(area[:q.BodyBytes]))
	return nil
}

// dropShares forgets the copies that were meant for the previous work.
func (s *rankStates) dropShares() { s.shares = nil }

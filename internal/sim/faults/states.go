package faults

import (
	"maps"
	"slices"
	"time"

	"tributary/internal/base/pieces"
	"tributary/internal/client"
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

// rankStateBytes is about the length of the states that [Plan.contribution] computes.
const rankStateBytes = 32

// drawPieces lets the states of some plans travel in pieces of a drawn length, and divides some into a head and a body.
func (p *Plan) drawPieces(d *dice) {
	if !p.RankState || !d.chance(0.6) {
		return
	}
	bytes := rankStateBytes
	if l, err := layout.New(p.Tensors, p.Chunk); err == nil && p.Stride > 0 {
		bytes = 4 * l.P
	}
	count := []int{1, 2, 5, 2 * pieces.Window}[d.pick(0, 3)]
	p.Piece = max(1, bytes/count+d.pick(-2, 2))
	if p.Stride == 0 && d.chance(0.5) {
		p.StateHead = d.pick(1, rankStateBytes) // The first bytes are the same in every step.
	}
}

// withBody returns c with the end of its state moved into the body, if the plan says so.
func (p *Plan) withBody(c client.Contribution) client.Contribution {
	if p.StateHead > 0 && len(c.State) > p.StateHead {
		c.State, c.StateBody = c.State[:p.StateHead], c.State[p.StateHead:]
	}
	return c
}

// loadedState returns the state of a rank once all of its parts have arrived. Until then it requests the next part.
func (x *worker) loadedState(rank int, step uint64) (state []byte, ok bool, err error) {
	head, hasHead := x.heads[rank]
	if !hasHead {
		if head, ok, err = x.session.Loaded(rank, step); !ok && x.asksFor(statePart{rank, step, false}) {
			x.sendAll(x.session.LoadState(rank, step, x.clock()))
		}
		if ok {
			delete(x.stateRequests, rank)
		}
		if !ok || err != nil || x.w.plan.StateHead == 0 {
			return head, ok, err
		}
		x.heads[rank] = head
	}
	body, ok, err := x.session.LoadedBody(rank, step)
	if !ok && x.asksFor(statePart{rank, step, true}) {
		x.sendAll(x.session.LoadStateBody(rank, step, x.clock()))
	}
	if !ok || err != nil {
		return nil, ok, err
	}
	return slices.Concat(head, body), true, nil
}

// statePart names the head or the body of a rank's state before a step.
type statePart struct {
	rank int
	step uint64
	body bool
}

// stateRequest is a worker's latest request for a part of one rank's state.
type stateRequest struct {
	part     statePart
	at, wait time.Duration
}

// asksFor reports whether the worker requests a part of a state now. Like [client.Worker.LoadState], it doubles the wait
// between its requests, which would otherwise fill the queue of a slow replica.
func (x *worker) asksFor(part statePart) bool {
	last := x.stateRequests[part.rank]
	if last.part != part {
		last = stateRequest{}
	}
	if x.w.now-last.at < last.wait {
		return false
	}
	if x.stateRequests == nil {
		x.stateRequests = map[int]stateRequest{}
	}
	x.stateRequests[part.rank] = stateRequest{part, x.w.now, min(max(2*last.wait, 200*time.Millisecond), 3*time.Second)}
	return true
}

// joinStates replaces the pieces of each state in a checkpoint file by one section with its head and its body, as a run
// without pieces would have saved it.
func joinStates(sections []snapshot.Section) (joined []snapshot.Section) {
	heads, bodies := map[string][]byte{}, map[string][]byte{}
	for _, s := range sections {
		switch piece, isPiece := snapshot.StatePieceOf(s.Name); {
		case isPiece && piece.Body:
			bodies[piece.State] = append(bodies[piece.State], s.Raw...)
		case isPiece:
			heads[piece.State] = append(heads[piece.State], s.Raw...)
		default:
			joined = append(joined, s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(heads)) {
		joined = append(joined, snapshot.Section{Name: name, Raw: heads[name]})
	}
	for i, s := range joined {
		if body, ok := bodies[s.Name]; ok {
			joined[i].Raw = slices.Concat(s.Raw, body)
		}
	}
	return joined
}

package federation

import (
	"context"

	"tributary/cmd/internal/bridge/attach"
	"tributary/fedopt"
	"tributary/internal/client"
	"tributary/measure"
	"tributary/worker"
)

// statePlace tells the parent where in shared memory the value of client_state() is during the call of a node. The
// parent overwrites it there.
type statePlace struct {
	At    int64 `json:"at"`
	Bytes int   `json:"bytes"` // 0 if the node has no state
}

// nodeSite lets the parent train the nodes of a cluster, and keeps their client_state() between the calls. It
// implements [worker.Site] and [worker.NodeStates].
type nodeSite struct {
	*parent
	worker *client.Worker
	held   map[int]heldState
}

type heldState struct {
	data   []byte
	shared bool // The worker has the bytes too, so they must not change.
}

// RestoreNodes implements [worker.NodeStates].
func (s *nodeSite) RestoreNodes(states map[int][]byte) {
	s.held = map[int]heldState{}
	for node, data := range states {
		s.held[node] = heldState{data, true}
	}
}

// NodeState implements [worker.NodeStates].
func (s *nodeSite) NodeState(node int) []byte {
	data := s.held[node].data
	s.held[node] = heldState{data, true}
	return data
}

// Fit implements [worker.Site].
func (s *nodeSite) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	return s.fitVia(ctx, s, c, r)
}

// call is like [parent.call]. It passes the node's state behind the parameters, and keeps the one that comes back.
func (s *nodeSite) call(ctx context.Context, c call, params []float32) (callResult, error) {
	held := s.held[c.Client]
	c.NodeState = &statePlace{At: 4 * int64(len(params)), Bytes: len(held.data)}
	if err := s.Conn.Memory.Write(held.data, c.NodeState.At); err != nil {
		return callResult{}, unusable(err)
	}
	result, err := s.parent.call(ctx, c, params)
	if err != nil || !result.Stored {
		return result, err
	}
	if err := s.checkStateLen(c, result.StateBytes); err != nil {
		return result, err
	}
	if held.shared || cap(held.data) < result.StateBytes {
		held = heldState{data: make([]byte, result.StateBytes)}
	}
	held.data = held.data[:result.StateBytes]
	s.held[c.Client] = held
	if err := s.Conn.Memory.Read(held.data, c.NodeState.At); err != nil {
		return result, unusable(err)
	}
	return result, nil
}

// checkStateLen refuses a state that the servers would refuse at the end of the step, before memory is allocated for it.
func (s *nodeSite) checkStateLen(c call, n int) error {
	if n < 0 {
		return attach.ErrUsage.Errorf("%w: a state of %d bytes", worker.ErrSiteUnusable, n)
	}
	p := s.worker.Plan()
	if err := p.CheckStateLen(4*int64(p.Network.StateLen) + int64(n)); err != nil {
		return attach.ErrUsage.Errorf("with the %d bytes of client_state(): %w", n, err)
	}
	return nil
}

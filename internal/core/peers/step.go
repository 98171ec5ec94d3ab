package peers

import (
	"fmt"
	"slices"

	"tributary/comm/wire"
)

// Gradient overwrites g with the gradient of a node at its parameters x in a round, and returns the loss.
type Gradient func(x []float32, node int, round uint64, g []float32) (loss float64)

// FallibleGradient is a [Gradient] that may have no result, such as the user's own code.
type FallibleGradient func(x []float32, node int, round uint64, g []float32) (loss float64, err error)

// Step computes the rounds of one step for the nodes of one worker. Until [Step.Done], the caller sends
// [Step.Messages], calls [Step.Compute] while they travel, and passes the neighbours' messages to [Step.Mix].
type Step struct {
	net      *Network
	gradient FallibleGradient
	err      error // the first error of gradient
	round    uint64
	last     uint64
	computed bool // the gradients belong to the current round
	nodes    []node
}

type node struct {
	id       int
	state, g []float32
	spare    []float32 // Large nodes mix into spare, and then swap it with state.
	loss     float64
}

// NewStep starts a step for the given nodes. state returns a node's state before the step, which NewStep copies.
func (n *Network) NewStep(step uint64, nodes []int, state func(node int) []byte, gradient Gradient) (*Step, error) {
	return n.NewFallibleStep(step, nodes, state, func(x []float32, node int, round uint64, g []float32) (float64, error) {
		return gradient(x, node, round, g), nil
	})
}

// NewFallibleStep is like [Network.NewStep]. The caller must check [Step.Err] after Messages and after Compute.
func (n *Network) NewFallibleStep(step uint64, nodes []int, state func(node int) []byte, gradient FallibleGradient) (*Step, error) {
	return n.NewStepAfter(nil, step, nodes, func(node int) []byte { return n.copyIfLarge(state(node)) }, gradient)
}

func (n *Network) copyIfLarge(state []byte) []byte {
	if n.Large {
		return slices.Clone(state)
	}
	return state
}

// NewStepAfter is like [Network.NewFallibleStep], and needs less memory. It reuses the vectors of the worker's
// previous step, which may be nil and must not be used again. Large nodes compute in the memory of their states, and so
// overwrite them.
func (n *Network) NewStepAfter(previous *Step, step uint64, nodes []int, state func(node int) []byte, gradient FallibleGradient) (*Step, error) {
	s := &Step{net: n, gradient: gradient, round: step*n.Stride + 1, last: (step + 1) * n.Stride}
	for i, id := range nodes {
		x, err := n.openState(state(id))
		if err != nil {
			return nil, fmt.Errorf("the state of node %d before round %d: %w", id, s.round, err)
		}
		next := node{id: id, state: x}
		if previous != nil && i < len(previous.nodes) {
			next.g, next.spare = previous.nodes[i].g, previous.nodes[i].spare
		} else {
			next.g = make([]float32, n.params)
		}
		s.nodes = append(s.nodes, next)
	}
	if previous != nil {
		previous.nodes = nil
	}
	return s, nil
}

// openState returns the values of an encoded state. For small nodes it returns a copy.
func (n *Network) openState(state []byte) ([]float32, error) {
	if x, ok := wire.Float32s(state); ok && n.Large && len(x) == n.StateLen {
		return x, nil
	}
	return decode(state, n.StateLen)
}

// Round returns the number of the current round, counted from 1 over the whole job.
func (s *Step) Round() uint64 { return s.round }

// Err returns the error of a gradient, which ends the step. The step then has no messages, because a neighbour would
// keep the first message that it gets for a round.
func (s *Step) Err() error { return s.err }

// Done reports whether all rounds of the step are complete.
func (s *Step) Done() bool { return s.round > s.last }

// Messages returns the message of each node in the current round, in the order of the nodes. The step never changes
// a small node's message, and changes a large node's message only after [Step.Mix].
func (s *Step) Messages() [][]float32 {
	if s.net.mixer.AdaptsFirst() {
		s.Compute()
	}
	if s.err != nil {
		return nil
	}
	messages := make([][]float32, len(s.nodes))
	for i, n := range s.nodes {
		messages[i] = n.state[:s.net.MessageLen]
	}
	return messages
}

// Compute computes the gradients of the current round, unless it already has.
func (s *Step) Compute() {
	if s.computed || s.err != nil {
		return
	}
	s.computed = true
	for i := range s.nodes {
		n := &s.nodes[i]
		x := n.state[:s.net.params]
		if n.loss, s.err = s.gradient(x, n.id, s.round, n.g); s.err != nil {
			return
		}
		if s.net.mixer.AdaptsFirst() {
			s.net.mixer.Adapt(x, n.g)
		}
	}
}

// Mix completes the current round. messages has the message of every neighbour, by node.
func (s *Step) Mix(messages map[int][]float32) {
	s.Compute()
	for i := range s.nodes {
		n := &s.nodes[i]
		next := n.spare
		if next == nil {
			next = make([]float32, s.net.StateLen)
		}
		s.net.mixer.Mix(s.round, n.id, next, n.state, n.g, func(j int) []float32 { return messages[j] })
		if s.net.Large { // The exchange of small nodes keeps the previous state as a message.
			n.spare = n.state
			s.net.clearTrackerOfBuffers(next)
		}
		n.state = next
	}
	s.round, s.computed = s.round+1, false
}

// Result returns the parameters, the encoded state and the loss in the last round of the i-th node of a complete step.
func (s *Step) Result(i int) (params []float32, state []byte, loss float64) {
	n := &s.nodes[i]
	return n.state[:s.net.params], wire.Bytes32(n.state), n.loss
}

// Package peers runs the nodes of a decentralized job on workers. A [Step] computes the rounds of one step for a
// worker's nodes, and an [Exchange] or a [LargeExchange] carries their messages to and from other workers. All are pure
// state machines (docs/internals/protocol.md, "Decentralised jobs").
package peers

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/layout"
)

// Network describes the nodes of a decentralized job. A node is a rank. It is read-only.
type Network struct {
	Stride     uint64 // rounds in one step
	StateLen   int    // values in a node's state
	MessageLen int    // values in a node's message
	Large      bool   // Messages travel in pieces, through a [LargeExchange].

	mixer  *fedopt.Mixer[float32]
	params int
	nodes  int
	cycle  []graph // Rounds take them in turn.
}

// graph holds the edges of a round.
type graph struct {
	neighbours [][]int // by node: the nodes whose messages it needs
	listeners  [][]int // by node: the nodes that need its messages
}

func newGraph(neighbours [][]int) graph {
	g := graph{neighbours, make([][]int, len(neighbours))}
	for i := range neighbours {
		for _, j := range neighbours[i] {
			g.listeners[j] = append(g.listeners[j], i)
		}
	}
	return g
}

// NewNetwork describes nodes that train a model of the given number of parameters, for stride rounds in each step.
func NewNetwork(m *fedopt.Mixer[float32], params int, stride uint64) *Network {
	n := &Network{Stride: stride, mixer: m, params: params, nodes: len(m.Topology().Neighbours)}
	n.StateLen, n.MessageLen = m.Lengths(params)
	for k := range uint64(m.Topology().Period()) {
		n.cycle = append(n.cycle, newGraph(m.Topology().In(k+1).Neighbours))
	}
	return n
}

// in returns the edges of a round.
func (n *Network) in(round uint64) *graph { return &n.cycle[(round-1)%uint64(len(n.cycle))] }

// Degree returns the largest number of neighbours that a node has in one round.
func (n *Network) Degree() int { return n.mixer.Topology().Degree() }

// MessageBytes returns the number of bytes with which a node's message travels.
func (n *Network) MessageBytes() int {
	if n.Large {
		return n.packing().packed
	}
	return 4 * n.MessageLen
}

// Buffers returns [fedopt.Mixer.Buffers].
func (n *Network) Buffers() []layout.Range { return n.mixer.Buffers }

// FirstState returns the state of every node before the first round, given the model's initial parameters.
func (n *Network) FirstState(params []float32) []byte {
	state := make([]float32, n.StateLen)
	copy(state, params)
	return wire.Bytes32(state)
}

// stepOf returns the step that covers a round. Steps count from 0, and rounds from 1.
func (n *Network) stepOf(round uint64) uint64 { return (round - 1) / n.Stride }

// decode returns a copy of the float32 values in b, or an error unless there are exactly n.
func decode(b []byte, n int) ([]float32, error) {
	if len(b) != 4*n {
		return nil, fmt.Errorf("%w: %d bytes, want %d", wire.ErrBadShape, len(b), 4*n)
	}
	x := make([]float32, n)
	wire.CopyFloat32s(x, b)
	return x, nil
}

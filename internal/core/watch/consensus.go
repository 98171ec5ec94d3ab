package watch

import "math"

// ConsensusDistance is the name of the metric that holds [Consensus.Distance].
const ConsensusDistance = "consensus_distance"

// NodeDistance, followed by a node's number, is the name under which a worker reports one of [Consensus.Nodes].
const NodeDistance = "node_distance/"

// Consensus describes how far the nodes of a decentralized job are from their mean after a round.
type Consensus struct {
	Round uint64    `json:"round"`
	Nodes []float64 `json:"nodes"` // the Euclidean distance of each node's parameters from the mean
}

// Distance returns the consensus distance, which is the root mean square of the nodes' distances.
func (c *Consensus) Distance() float64 {
	sum := 0.0
	for _, d := range c.Nodes {
		sum += d * d
	}
	return math.Sqrt(sum / float64(len(c.Nodes)))
}

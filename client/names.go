package client

import (
	"tributary/internal/core/ledger"
	"tributary/internal/core/peers"
)

// Streams are the ranks whose data a learner reads; see [Worker.Learn].
type Streams = ledger.Streams

// NodeStep is one step of a worker's decentralized nodes; see [Worker.RunRounds].
type NodeStep = peers.Step

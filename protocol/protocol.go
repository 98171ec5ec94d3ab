// Package protocol is what workers, shards and the coordinator of a job agree on: its
// terms, and what pushes and pulls carry beside the messages of
// package wire.
//
// Its API may change.
package protocol

import (
	"tributary/aggregate"
	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
	"tributary/round"
)

// Terms are the facts of a job that its workers, shards and coordinator share. They are
// read only.
//
// What is called a step here and in the protocol is one phase of the rule: of
// a rule with two, such as SAM, updates 1, 2, … are steps 0 and 1, 2 and 3, ….
// Steps, CutEvery and EvalEvery count such steps and are multiples of the
// number of phases. In a job with fragments each of them is a phase.
type Terms struct {
	Job         string
	Submission  uint64 // ID of the job's submission; 0: the job was not submitted
	Federated   bool   // which numerics version counts
	Layout      *layout.Layout
	Shards      int
	Ranks       int
	Clients     int     // ranks are places that rounds give to so many clients; 0: there are no rounds
	Tickets     int     // ranks that push at a time; 0: all, and contributions are kept until their step closes
	MaxExamples float64 // that a contribution may stand for; 0: any
	Closing     round.Closing
	Staleness   int    // versions a contribution may lag behind; 0: synchronous, −1: asynchronous
	Lag         uint64 // steps that a contribution may come late, and count in a later one
	Phases      uint64 // of an update; 0 means 1
	Steps       uint64 // (per rank when asynchronous) after which nothing closes
	CutEvery    uint64 // a checkpoint every so many steps; 0: only at the end
	EvalEvery   uint64 // the point of evaluation stays readable at every such step; 0: only at the newest
	Checkpoints int    // recorded ones that stay on disk; 0: all
	First       bool   // the job begins with a checkpoint, that of step 0, and not as its seed says
	Seed        uint64
	Push        wire.Encoding // of contributions
	Pull        wire.Encoding // of the parameters that workers compute on
	Dense       bool          // contributions name all parameters, whatever the rule takes
	RankState   bool          // contributions, and checkpoints, come with an opaque state of every rank
	Window      int           // chunks of one rank and step in flight to one shard; 0: all
	// Broadcast: new parameters go to all workers unasked. Large models are
	// pulled instead, chunk by chunk with credit (C14).
	Broadcast bool
	// NullBad turns a contribution that is not finite into an explicit null one, of weight
	// zero on every shard. Else it is an error.
	NullBad bool
	DiLoCo  DiLoCo
}

// Update is how the steps of a job change its model.
type Update struct {
	Rule   optim.Rule[float32]
	Agg    aggregate.Rule[float32]
	LR     func(t uint64) float64 // schedule: learning rate of update t, from 1
	Before uint64                 // updates behind the slots that the job begins with
}

// EachBlock calls f for the trained blocks of some chunks in ascending order.
func EachBlock(l *layout.Layout, chunks layout.Range, f func(layout.Block, *layout.Tensor)) {
	var blocks []layout.Block
	for c := chunks.Lo; c < chunks.Hi; c++ {
		blocks = l.Blocks(blocks[:0], c)
		for _, b := range blocks {
			if t := &l.Tensors[b.Tensor]; !t.Buffer {
				f(b, t)
			}
		}
	}
}

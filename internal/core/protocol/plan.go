package protocol

import (
	"math"
	"time"

	"tributary/internal/core/round"
	"tributary/measure"
)

// Plan is everything that a server needs in order to run a job: plain data and the update rules. It does not say how
// workers compute their contributions, so a server runs objectives and environments that it has no code for. A plan is
// read-only.
type Plan struct {
	Terms
	Update

	Numerics      int           // this program's numerics version for the job
	Workers       int           // number of workers to wait for before the first step
	CustomWorkers bool          // the workers are the user's own programs; only messages depend on it
	OnLoss        OnLoss        // what happens to the ranks of a worker that fails
	WorkerTimeout time.Duration // silence after which a worker counts as failed
	StartTimeout  time.Duration // longest wait for workers before the first step
	Stragglers    round.StragglerPolicy
	Cohorts       round.Cohorts // how rounds select their clients; zero if every step uses every rank
	MaxServers    int           // limit on the servers that hold shards; 0 means none
	ServerTimeout time.Duration // silence after which a server is replaced; 0 means never

	// CheckpointAfter is the training time without a checkpoint after which one is taken; 0 means never.
	CheckpointAfter time.Duration
	// ExtraCheckpoints is true if the job takes further checkpoints as often as they are cheap.
	ExtraCheckpoints bool
	// CheckpointBytes estimates the size of all parts of a checkpoint, with full embedding tables and without copies.
	CheckpointBytes int64
	// Unrepeatable is true if the workers cannot compute a step again, or if that costs privacy budget. The job then
	// waits for an unfit server instead of rolling back.
	Unrepeatable bool

	// Backups gives every shard a backup on a second server (replicas: 2). FailoverTimeout is the silence after which a
	// server's backups are removed and the backups of its primaries are promoted.
	Backups         bool
	FailoverTimeout time.Duration
	// HandsOver is true if shards get new replicas between two steps, without a move (C13).
	HandsOver bool
	// StreamAggregates makes primaries send their backups the aggregate of each chunk in place of the ranks' values, which
	// are larger. It requires [AggregatesByChunk], and does not affect results.
	StreamAggregates bool

	// Preaggregate makes shards aggregate each chunk when its last rank arrives, in steps that include every rank and
	// wait for global sums. Only the aggregate then stays in memory. It does not affect results.
	Preaggregate bool

	Coding *Coding // nil if the job's tensors always travel raw

	Measures    []measure.Measure // metrics that evaluations report, with the main one first
	LossMayRise bool              // a rising loss is no sign of divergence, as in reinforcement learning

	PushBytes      int64 // bytes that one rank pushes in a step
	PullBytes      int64 // bytes that one worker receives in a step
	ShardBytes     int64 // estimated memory that all shards need together
	WorkerBytes    int64 // estimated memory that one worker needs beside a server on its machine
	StateBytes     int64 // the part of ShardBytes for states whose length the job's record shows
	ChunkSaveBytes int64 // limit on the bytes of one chunk in a checkpoint
	InflowBytes    int64 // limit on the bytes that wait for a shard, for each chunk in a rank's window
}

// OnLoss is the policy for the ranks of a worker that fails.
type OnLoss string

// The policies for a failed worker.
const (
	Reassign OnLoss = "reassign" // Other workers take over the ranks and recompute the open step.
	Wait     OnLoss = "wait"     // The job waits until the worker is back.
	Shrink   OnLoss = "shrink"   // Steps commit without the ranks until a worker takes them.
)

// On returns a copy of the plan for a timeline with the given number of shards.
func (p *Plan) On(shards int) *Plan {
	q := *p
	q.Shards = shards
	return &q
}

// InFlight returns the most bytes of contributions that can be in flight to shard k if workers respect their windows.
func (p *Plan) InFlight(k int) int64 {
	chunks := int64(min(p.Window, p.Layout.Shards(p.Shards)[k].Len()))
	if chunks > 0 && p.InflowBytes > math.MaxInt64/chunks {
		return math.MaxInt64
	}
	return p.InflowBytes * chunks
}

// Holds estimates how many bytes a server's memory grows by when it runs held primaries and backups of the job's shards.
func (p *Plan) Holds(held, shards int) int64 { return p.ShardBytes / int64(shards) * int64(held) }

// Takes estimates the memory, in bytes, of a server process that owns held of the job's shards and nothing else.
func (p *Plan) Takes(held, shards int) int64 { return ProcessBytes(p.Holds(held, shards)) }

// WorkersBytes estimates the memory of the workers on one of the given number of machines that run the job's workers.
func (p *Plan) WorkersBytes(machines int) int64 {
	if machines <= 0 {
		return 0
	}
	return int64((p.Workers+machines-1)/machines) * p.WorkerBytes
}

// An extra checkpoint follows the previous checkpoint after ExtraCheckpointFactor times its duration, and after
// ExtraCheckpointWait at the earliest.
const (
	ExtraCheckpointFactor = 20
	ExtraCheckpointWait   = 30 * time.Second
)

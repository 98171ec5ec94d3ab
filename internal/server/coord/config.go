package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// Config describes the job and the node that a [Coordinator] runs for.
type Config struct {
	protocol.Terms
	Workers       int                   // number of workers to wait for before the first step
	Numerics      int                   // this program's version of the job's arithmetic
	Submitted     int                   // the same version for the program that submitted the job
	Patience      round.StragglerPolicy // straggler policy for steps that are closed by decision
	Cohorts       round.Cohorts         // how rounds sample clients; with zero Places, every step includes every rank
	OnLoss        protocol.OnLoss
	Needed        []int             // ranks without which no step closes, even where others may be missing
	WorkerTimeout time.Duration     // silence after which a worker counts as lost
	StartTimeout  time.Duration     // longest wait for workers before the first step
	Spec          []byte            // the job as JSON, sent to workers that join
	Amendments    int               // number of changes to that job; only the status reports it
	Nonce         uint64            // identifies this process after an ambiguous compare-and-set
	Secret        privacy.Key       // from which a private job samples its clients; it must never leave the process
	Reached       uint64            // steps completed before this coordinator started; used only in messages
	Node          string            // where this coordinator runs
	Own           bool              // the workers are the user's own programs; affects only messages
	Owners        []string          // the node of each shard when the job was submitted
	Leader        string            // the node of the first coordinator; empty: Node
	Silent        time.Duration     // time since the last heartbeat of the previous coordinator's server
	FormerBroker  wire.SharedBroker // from the previous coordinator's last beacon
	Servers       int               // maximum number of servers that hold shards; 0: all
	Replace       time.Duration     // silence after which a server counts as lost; 0: never
	SaveAfter     time.Duration     // training time without a regular checkpoint after which one is taken; 0: never
	ExtraAfter    time.Duration     // shortest time from any checkpoint to an extra one; 0: there are none
	Unrepeatable  bool              // see [protocol.Plan]
	Backups       bool              // every shard gets a backup, as far as the servers have room
	HandsOver     bool              // see [protocol.Plan]
	StripeBackups bool              // the first shards keep an optimizer's state; see [place.StripedBackups]
	Failover      time.Duration     // with Backups, the silence after which a server's replicas are given up
	Copies        bool              // a checkpoint is recorded when two servers have every part
	Echo          bool              // it receives its own server's heartbeats, see [roster.Listener]
	RestAfter     time.Duration     // how long a stopped or halted job must have no work before it goes idle; 0: never
	// RepairPatience is how long new backups wait for the step of workers that are alive; 0: 30 minutes.
	RepairPatience time.Duration
	// Takes returns the bytes of memory that a server needs to hold held of the job's shards. If it is nil, memory is
	// not considered.
	Takes func(held, shards int) int64
	// Clock, if set, returns the date that is recorded with a checkpoint. It affects only the status.
	Clock func() time.Time
}

// ConfigOf returns the configuration of a job's coordinator. The driver must still set the nonce, the record and the
// names of the nodes.
func ConfigOf(p *protocol.Plan) Config {
	var needed []int
	for _, n := range p.Agg.Spec().Named {
		needed = append(needed, n.Rank)
	}
	cfg := Config{
		Terms: p.Terms, Patience: p.Stragglers, Cohorts: p.Cohorts, Workers: p.Workers, Numerics: p.Numerics, OnLoss: p.OnLoss, Needed: needed,
		WorkerTimeout: p.WorkerTimeout, StartTimeout: p.StartTimeout, Own: p.CustomWorkers, SaveAfter: p.CheckpointAfter,
		Servers: p.MaxServers, Replace: p.ServerTimeout, Copies: true, Takes: p.Takes, Backups: p.Backups, Failover: p.FailoverTimeout,
		Unrepeatable: p.Unrepeatable, StripeBackups: p.Rule.Spec().External, HandsOver: p.HandsOver,
	}
	if p.ExtraCheckpoints {
		cfg.ExtraAfter = protocol.ExtraCheckpointWait
	}
	return cfg
}

// OutKind identifies the action that an [Out] requests from the driver, the code that does a coordinator's I/O.
type OutKind uint8

// The kinds of output.
const (
	ToWorker OutKind = iota
	ToShard
	ToAll     // send to every shard and worker
	Propose   // replace the job's record, of revision Expect, by Tail, then call Decided
	Recall    // read the job's record and call Recalled
	Enlist    // allot an incarnation to Worker by compare-and-set, then call Enlisted
	NoteLoss  // record Losses, of the steps from Step on, in the metrics
	NoteStep  // record the metric named Text for Step
	NoteEvent // add Event to the job's history; the driver adds the time
	NoteRound // Round has closed; the driver adds the time
	Note      // log Text
	Recheck   // like Recall, but no decision is known to be missing, so a failed or outdated read is ignored
)

// Out is an action that the coordinator requests from its driver. Kind determines which fields are set.
type Out struct {
	Kind     OutKind
	Worker   string
	Shard    int
	H        wire.Header
	Tail     []byte
	Decision *ledger.Decision // the newest one in the proposed record
	Expect   uint64           // revision; 0: there is no record
	Nonce    uint64
	Step     uint64
	Losses   []float64
	Text     string
	Event    watch.Event
	Round    *watch.Round
}

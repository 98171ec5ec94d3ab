// Package coord forwards to package [tributary/cluster/node/coord].
//
// Deprecated: Import tributary/cluster/node/coord, which takes a plan and depends on no job package.
package coord

import (
	"time"

	"tributary/cluster/node/coord"
	"tributary/job/plan"
	"tributary/ledger"
	"tributary/protocol"
)

// These types are in package [coord].
type (
	Config      = coord.Config
	Coordinator = coord.Coordinator
	Out         = coord.Out
	OutKind     = coord.OutKind
)

// These constants are in package [coord].
const (
	FromStart = coord.FromStart
	ToWorker  = coord.ToWorker
	ToShard   = coord.ToShard
	ToAll     = coord.ToAll
	Propose   = coord.Propose
	Recall    = coord.Recall
	Enlist    = coord.Enlist
	NoteLoss  = coord.NoteLoss
	NoteStep  = coord.NoteStep
	NoteEvent = coord.NoteEvent
	NoteRound = coord.NoteRound
	Note      = coord.Note
)

// ConfigOf calls [coord.ConfigOf] with the pipeline's plan.
func ConfigOf(p *plan.Pipeline) Config { return coord.ConfigOf(p.Plan()) }

// New calls [coord.New].
func New(cfg Config, rec *ledger.Record, revision uint64, now time.Duration) *Coordinator {
	return coord.New(cfg, rec, revision, now)
}

// Assign calls [coord.Assign].
func Assign(prev, alive []ledger.Member, policy protocol.OnLoss, needed ...int) (ranks []ledger.Member, out []bool) {
	return coord.Assign(prev, alive, policy, needed...)
}

// AssignRound calls [coord.AssignRound].
func AssignRound(round uint64, prev, alive []ledger.Member, stays func(rank int) bool) []ledger.Member {
	return coord.AssignRound(round, prev, alive, stays)
}

// Describe calls [coord.Describe].
func Describe(d *ledger.Decision, phases uint64) string { return coord.Describe(d, phases) }

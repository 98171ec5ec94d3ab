// Package ledger holds the ordered decisions of a job: which worker serves which rank, which checkpoints are recorded,
// where the job stops, and the timeline (the recovery generation, which increases with every rollback or resume). A
// decision exists only once the coordinator's compare-and-set has stored it under the next free number. The numbers
// therefore have no gaps, and all processes that apply them in order agree (docs/internals/architecture.md, C4). The
// package uses no clock and no network.
package ledger

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/internal/base/bounded"
	"tributary/internal/core/privacy"
)

// CheckpointID identifies a checkpoint by its timeline and step. The zero value is the job's initial state.
type CheckpointID struct {
	Timeline uint64 `json:"timeline"`
	Step     uint64 `json:"step"`
}

// Kind is the type of a [Decision].
type Kind string

// The kinds of decision.
const (
	Begin      Kind = "begin"    // starts a timeline from checkpoint (CutTimeline, Step), on the servers in Placement
	Lead       Kind = "lead"     // makes Leader the job's coordinator
	View       Kind = "view"     // assigns ranks to workers
	Open       Kind = "open"     // starts a federated round: assigns ranks to workers and to the clients in Round
	Abort      Kind = "void"     // ends the round at Step without a result, so that it is opened again
	Count      Kind = "count"    // irrevocably includes the contributions of Ranks in the open round
	Close      Kind = "close"    // commits Step with exactly the contributions of Ranks
	Checkpoint Kind = "cut"      // records that every shard has written the checkpoint at Step
	Stop       Kind = "stop"     // stops the job with a checkpoint at Step; after a Finish, it extends the job
	Finish     Kind = "finish"   // records that all work is done and saved
	Halt       Kind = "halt"     // ends the job because of the error in Reason
	Register   Kind = "register" // gives the clients in Registers their numbers, or frees the number in Removal
	Steer      Kind = "steer"    // records the steering process's answer about the round before Step
	Failover   Kind = "failover" // promotes or removes backups after Failure, or hands shards over; Placement and Epochs are the result
	Charge     Kind = "charge"   // records what a private job that was restored has spent in all
)

// Charged is a number of rounds that count as having invited all clients of a private job.
type Charged struct {
	Rounds  uint64 `json:"rounds"`
	Clients int    `json:"clients"`
}

// Member identifies the worker process that serves one rank.
type Member struct {
	Worker      string `json:"worker,omitempty"` // empty if the rank is unassigned
	Incarnation uint64 `json:"inc,omitempty"`
}

// Decision is one entry of a job's ledger. Fields a kind does not use are zero.
type Decision struct {
	N        uint64 `json:"n"`
	Kind     Kind   `json:"kind"`
	Timeline uint64 `json:"timeline,omitempty"`
	Step     uint64 `json:"step,omitempty"`
	// CutTimeline is the timeline of the checkpoint that a Begin starts from; 0 means the initial parameters.
	CutTimeline uint64   `json:"cut_timeline,omitempty"`
	Paused      bool     `json:"paused,omitempty"` // Begin: the job stays stopped at Step
	Epochs      []uint64 `json:"epochs,omitempty"` // Begin, Failover: each shard owner's fencing token, the number of the decision that named it
	Placement            // Begin, Failover
	Leader      string   `json:"leader,omitempty"` // Lead: the coordinator's node
	// Move, in a Stop or a paused Begin, means that the job resumes automatically on other servers and keeps its
	// workers.
	Move   bool `json:"move,omitempty"`
	Final  bool `json:"final,omitempty"`  // Stop: the job finishes at Step, before its last step
	Single bool `json:"single,omitempty"` // Checkpoint: some part is on only one of several servers
	// Fallback, in a Checkpoint, names the earlier checkpoint that stays as its [Fallback].
	Fallback *CheckpointID `json:"fallback,omitempty"`
	// Copied, in a Checkpoint, names the latest checkpoint that has had two copies of each part, which may be this one.
	Copied *CheckpointID `json:"copied,omitempty"`
	// Extra, in a Checkpoint, marks an [ExtraCheckpoint], and Trained is its field of that name.
	Extra   bool          `json:"extra,omitempty"`
	Trained time.Duration `json:"trained,omitempty"`
	Time    int64         `json:"time,omitempty"` // Checkpoint: the coordinator's Unix time in seconds
	// Behind and Split, in a Checkpoint, are the fields of [Uneven].
	Behind uint64 `json:"behind,omitempty"`
	Split  bool   `json:"split,omitempty"`
	// InPlace, in a Stop, means that no shard takes another step, and that each saves what it has. Only release 0.3.0
	// set Skips: the ranks of an asynchronous job skipped up to that many steps in order to reach Step.
	InPlace bool   `json:"in_place,omitempty"`
	Skips   uint64 `json:"skips,omitempty"`
	Halted  bool   `json:"halted,omitempty"` // paused Begin: the job stays halted
	// Numerics, in a Begin, is the version of the arithmetic that the timeline uses; 0 means unchanged.
	Numerics int    `json:"numerics,omitempty"`
	View     uint64 `json:"view,omitempty"`  // View, Open: the number of the rank assignment
	Round    *Round `json:"round,omitempty"` // Open: the invited clients
	// Anew, in a View, makes every rank count as reassigned, so that all ranks start the open step again.
	Anew bool `json:"anew,omitempty"`
	// Ranks has one entry per rank: the assigned worker or, in a Close, the worker whose contribution counts. Out marks
	// the ranks that steps no longer wait for (on_loss: shrink).
	Ranks  []Member `json:"ranks,omitempty"`
	Out    []bool   `json:"out,omitempty"`
	Pulled []uint64 `json:"pulled,omitempty"` // Count, Close, if late contributions count: the version that each rank computed on
	Reason string   `json:"reason,omitempty"`
	Nonce  uint64   `json:"nonce,omitempty"` // identifies the proposing coordinator, to resolve an ambiguous compare-and-set
	// Updates and Positions belong to a Close in a job with fragments (DiLoCo). There, Ranks lists learners, each with
	// the first incarnation of its process, and Updates has one entry per learner. Positions is indexed by rank.
	Updates   []Update `json:"updates,omitempty"`
	Positions []uint64 `json:"positions,omitempty"`
	// Registers and Evaluators belong to jobs with registered clients. Evaluators, in a Close, lists in ascending order
	// the clients that evaluate the resulting model.
	Registers  []Registration `json:"registers,omitempty"`
	Evaluators []int          `json:"evaluators,omitempty"`
	Removal    *Removal       `json:"removal,omitempty"`
	// Failed and Rejected, in the decision that ends a round, list the ranks whose clients returned no update, and
	// those whose updates were invalid.
	Failed   []int    `json:"failed,omitempty"`
	Rejected []int    `json:"rejected,omitempty"`
	Empty    []int    `json:"empty,omitempty"`   // Count: the ranks whose contributions hold no update
	Steered  bool     `json:"steered,omitempty"` // Close: the next round waits for a Steer
	Ends     bool     `json:"ends,omitempty"`    // Steer: the job finishes at Step
	Charged  *Charged `json:"charged,omitempty"` // Charge: what is added to [State.Spent]
	// Failure is the reason for a Failover.
	Failure *Failure `json:"failure,omitempty"`
}

// Member returns the worker that d lists for rank, or the zero value if there is none.
func (d *Decision) Member(rank int) Member {
	if rank >= len(d.Ranks) {
		return Member{}
	}
	return d.Ranks[rank]
}

// These limits bound the size of decisions received from peers.
const (
	maxDecisionBytes = 1 << 20
	MaxRanks         = 1 << 12
	MaxShards        = 1 << 14
)

// Encode returns the decision as JSON, the form in which it is stored and sent.
func (d *Decision) Encode() []byte {
	b, err := json.Marshal(d)
	if err != nil {
		panic(err) // no field of the struct can fail to encode
	}
	return b
}

// ErrDecision is wrapped by the errors of [Decode].
var ErrDecision = errors.New("bad decision")

// Decode parses and validates a decision written by [Decision.Encode]. It never panics, and allocates at most a small
// multiple of len(b).
func Decode(b []byte) (*Decision, error) {
	if len(b) > maxDecisionBytes {
		return nil, fmt.Errorf("%w: %d bytes", ErrDecision, len(b))
	}
	var d Decision
	if err := bounded.Unmarshal(b, &d, bounded.Limits{List: MaxShards, Total: 1 << 17}); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrDecision, err)
	}
	if err := d.check(); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrDecision, err)
	}
	return &d, nil
}

func (d *Decision) check() error {
	switch {
	case len(d.Ranks) > MaxRanks || len(d.Epochs) > MaxShards || len(d.Out) > len(d.Ranks) || len(d.Pulled) > len(d.Ranks):
		return fmt.Errorf("%d ranks, %d shards", len(d.Ranks), len(d.Epochs))
	case d.Kind == Open && d.Round == nil:
		return errors.New("an open decision has no round")
	case d.N == 0:
		return errors.New("the decision has no number")
	case d.Kind == Lead && d.Leader == "":
		return errors.New("a lead decision names no node")
	}
	return cmp.Or(d.Placement.check(len(d.Epochs)), d.Round.check(len(d.Ranks)), d.checkClients(), d.checkFailure())
}

// State is the state of a job that results from applying its decisions in order.
type State struct {
	N        uint64       `json:"n"`                  // number of the last decision applied
	Timeline uint64       `json:"timeline,omitempty"` // 0 before the first Begin
	Base     CheckpointID `json:"base"`               // checkpoint that the timeline started from
	Epochs   []uint64     `json:"epochs,omitempty"`
	Placement
	Shardings []Sharding `json:"shardings,omitempty"` // see [State.Parts]
	Leader    string     `json:"leader,omitempty"`    // the coordinator's node; if empty, the job's record names it
	LeadAt    uint64     `json:"lead_at,omitempty"`   // number of the decision that named Leader
	// Numerics is the version of the arithmetic that steps from NumericsFrom on use. The caller sets it to the
	// submitted version before the first decision; a new timeline may change it.
	Numerics     int       `json:"numerics,omitempty"`
	NumericsFrom uint64    `json:"numerics_from,omitempty"`
	View         uint64    `json:"view,omitempty"`
	Round        *Round    `json:"round,omitempty"` // the latest round; read only
	Open         bool      `json:"open,omitempty"`  // Round is in progress
	Counted      []Counted `json:"-"`               // by rank: contributions irrevocably included in the open round
	Ranks        []Member  `json:"-"`
	Since        []uint64  `json:"since,omitempty"` // by rank: the view in which its current worker got it
	Out          []bool    `json:"out,omitempty"`   // ranks that steps do not wait for; nil means none
	// Empty lists the ranks in Counted whose contributions hold no update.
	Empty []int `json:"empty,omitempty"`
	// Next is the next step to commit, in a job whose steps commit by a Close decision.
	Next uint64 `json:"next,omitempty"`
	// Positions holds the number of batches read from each rank's data stream, in a job with fragments. A rollback
	// keeps it.
	Positions []uint64 `json:"positions,omitempty"`
	// Closed lists the last Recent steps of the timeline that were committed by a Close decision, oldest first.
	Closed []Closed `json:"-"`
	Recent int      `json:"-"` // set before the first decision
	// Keep is the number of recorded checkpoints that stay on disk; 0 means all. It is set before the first decision.
	Keep     int            `json:"-"`
	Cuts     []CheckpointID `json:"cuts,omitempty"` // retained checkpoints, oldest first
	Left     []CheckpointID `json:"left,omitempty"` // checkpoints abandoned by a rollback to an earlier one
	Stopped  bool           `json:"stopped,omitempty"`
	Moving   bool           `json:"moving,omitempty"` // the job is stopped to move to other servers
	Final    bool           `json:"final,omitempty"`  // the job finishes at StopAt
	Single   bool           `json:"single,omitempty"` // Single of the latest Checkpoint decision
	StopAt   uint64         `json:"stop_at,omitempty"`
	Reason   string         `json:"reason,omitempty"`
	Finished bool           `json:"finished,omitempty"`
	Halted   bool           `json:"halted,omitempty"`
	InPlace  uint64         `json:"in_place,omitempty"` // the latest timeline that was stopped in place
	// Extra is the checkpoint that was recorded last, if that was an extra one.
	Extra ExtraCheckpoint `json:"extra,omitzero"`
	// Fallback belongs to the checkpoint that was recorded last.
	Fallback Fallback `json:"fallback,omitzero"`
	// Copied is retained until a later checkpoint has two copies of each part.
	Copied Copied `json:"copied,omitzero"`
	// SavedAt is the Unix time in seconds at which the latest checkpoint was recorded, or 0 if that is unknown.
	SavedAt int64 `json:"saved_at,omitempty"`
	// Uneven lists the checkpoints in Cuts, Left and Base whose ranks are at different steps. CatchingUp is true if the
	// job trains on from such a checkpoint, and has recorded no other since.
	Uneven     []Uneven `json:"uneven,omitempty"`
	CatchingUp bool     `json:"catching_up,omitempty"`
	// Clients holds the name of each registered client by number, and "" for a free number. A rollback keeps it.
	Clients []string `json:"clients,omitempty"`
	// Evaluators lists the registered clients that evaluate version Next of the model.
	Evaluators []int `json:"evaluators,omitempty"`
	// Study holds what the rounds of a federated job have shown so far.
	Study Study `json:"study,omitzero"`
	// Spent counts the committed rounds of a private job in all timelines. A rollback keeps it.
	Spent *privacy.Spent `json:"spent,omitempty"`
	// Uncounted is true from the restore of a private job to its Charge. Spent may be too low then, because the restored
	// files may be a backup or an old copy.
	Uncounted bool `json:"uncounted,omitempty"`
	// RestoredAt is the decision number at which the record was last restored from the servers' folders, or 0.
	RestoredAt uint64 `json:"restored_at,omitempty"`
	// Forks lists where the job went back or was restored, oldest first; see [State.Abandoned].
	Forks []Fork `json:"forks,omitempty"`
	// Home is the placement with which the timeline began, once a failover has changed it. Handovers lead back to it.
	Home Placement `json:"home,omitzero"`
	// LastHandover is the timeline's latest handover, or nil. The next one waits until all of its replicas run.
	LastHandover *Handover `json:"last_handover,omitempty"`

	// The remaining fields are counters for status reports.
	Rollbacks  uint64 `json:"rollbacks,omitempty"`
	Moves      uint64 `json:"moves,omitempty"`       // ranks moved between workers
	ShardMoves uint64 `json:"shard_moves,omitempty"` // shards moved between servers
	Failovers  uint64 `json:"failovers,omitempty"`   // including handovers, so that a change shows new epochs
	Handovers  uint64 `json:"handovers,omitempty"`
	Skipped    uint64 `json:"skipped,omitempty"` // the sum of Skips over all stops
	// LastFailover describes the latest Failover of any timeline that was no handover. It is read only, or nil.
	LastFailover *PastFailover `json:"last_failover,omitempty"`
}

// Closed describes a committed step: the workers whose contributions counted and, in a federated job, the round.
type Closed struct {
	Step  uint64
	Ranks []Member
	Round *Round
}

// Apply applies d to the state and reports whether it did. If d is not the next decision (d.N is not s.N+1), nothing
// changes, and the caller should fetch decisions from s.N+1 on. Nothing changes either if [State.Check] refuses d.
func (s *State) Apply(d *Decision) bool {
	if d.N != s.N+1 || s.Check(d) != nil {
		return false
	}
	s.N, s.Study = d.N, s.studyAfter(d)
	switch d.Kind {
	case Begin:
		if s.Timeline > 0 && !d.Halted && (d.Paused && !(s.AtStop() && d.Step == s.StopAt) || !s.Rests()) {
			s.Rollbacks++
		}
		s.Timeline, s.Next, s.Closed, s.Evaluators = d.Timeline, d.Step, nil, nil
		s.goTo(CheckpointID{d.CutTimeline, d.Step})
		s.place(d)
		s.forgetHandovers()
		s.Moving, s.Final = d.Paused && d.Move, s.Final && d.Paused && s.Slowest(s.Base) == s.StopAt
		s.CatchingUp = !d.Paused && s.Slowest(s.Base) < d.Step
		if d.Numerics != 0 && (d.Numerics != s.Numerics || d.Step < s.NumericsFrom) {
			s.Numerics, s.NumericsFrom = d.Numerics, d.Step
		}
		s.Halted, s.Round, s.Open, s.Counted = d.Halted, nil, false, nil
		if s.Stopped = d.Paused; s.Stopped {
			s.StopAt, s.Reason = d.Step, cmp.Or(d.Reason, s.Reason)
		} else {
			s.StopAt, s.Reason = 0, ""
		}
	case Failover:
		s.failOver(d)
	case Lead:
		s.Leader, s.LeadAt = d.Leader, d.N
	case View:
		s.Moves += moves(s.Ranks, d.Ranks)
		s.enter(d)
	case Open:
		s.enter(d)
		s.Round, s.Open, s.Counted, s.Empty = d.Round, d.Round != nil, nil, nil
	case Register:
		s.register(d)
	case Charge:
		s.Spent, s.Uncounted = s.Spent.AddForAll(d.Charged.Rounds, d.Charged.Clients), false
	case Count:
		s.count(d)
	case Close:
		if s.Round != nil && s.Round.Private {
			s.Spent = s.Spent.Add(1, s.Round.Clients)
		}
		s.Open, s.Counted, s.Next, s.Positions = false, nil, d.Step+1, d.Positions
		s.Evaluators = d.Evaluators
		s.Closed = last(s.Closed, Closed{d.Step, d.Ranks, s.Round}, s.Recent)
	case Abort:
		s.Open, s.Counted = false, nil
	case Checkpoint:
		s.recordCheckpoint(d)
	case Stop:
		s.Stopped, s.StopAt, s.Reason, s.Moving = true, d.Step, d.Reason, d.Move
		s.Finished, s.Final = false, d.Final // A finished job was extended.
		if s.Skipped += d.Skips; d.InPlace {
			s.InPlace = s.Timeline
		}
		s.keepStop()
	case Finish:
		s.Finished, s.Moving, s.Placement = true, false, s.withoutBackups()
		s.forgetHandovers()
	case Halt:
		s.Halted, s.Reason, s.Moving = true, d.Reason, false
		s.Timeline = max(s.Timeline, d.Timeline) // skips a timeline that the coordinator may have begun
	}
	return true
}

// last returns a new slice with the last n elements of all followed by x, x included in the count. It leaves all
// unchanged, because copies of a State share it.
func last[T any](all []T, x T, n int) []T {
	if n == 0 {
		return nil
	}
	return append(slices.Clone(all[max(0, len(all)+1-n):]), x)
}

// moves returns the number of ranks that are assigned to different workers in from and to.
func moves(from, to []Member) (n uint64) {
	for r := range min(len(from), len(to)) {
		if a, b := from[r].Worker, to[r].Worker; a != b && a != "" && b != "" {
			n++
		}
	}
	return n
}

// Counted identifies a contribution that is irrevocably included in the open round.
type Counted struct {
	By     Member `json:"by"`
	Pulled uint64 `json:"pulled,omitempty"` // version that it was computed on
}

// count adds the contributions that a Count decision lists to s.Counted.
func (s *State) count(d *Decision) {
	counted := make([]Counted, len(s.Ranks))
	copy(counted, s.Counted)
	for r := range min(len(d.Ranks), len(counted)) {
		if d.Ranks[r].Worker != "" {
			if counted[r].By = d.Ranks[r]; r < len(d.Pulled) {
				counted[r].Pulled = d.Pulled[r]
			}
		}
	}
	s.Counted, s.Empty = counted, slices.Concat(s.Empty, d.Empty)
}

// Counts returns the contribution of rank r that is already included in the open round, if there is one. It may come
// from a worker that no longer serves the rank.
func (s *State) Counts(r int) (c Counted, ok bool) {
	if r < 0 || r >= len(s.Counted) || s.Counted[r].By.Worker == "" {
		return Counted{}, false
	}
	return s.Counted[r], true
}

// Admitted reports whether rank r may push now, when at most limit ranks may push at a time (0 means no limit). The
// lowest ranks whose contributions are not yet counted are admitted.
func (s *State) Admitted(r, limit int) bool {
	before := 0
	for q := 0; q < r && before < limit; q++ {
		if _, counts := s.Counts(q); !counts && s.In(q) {
			before++
		}
	}
	return limit == 0 || before < limit
}

// goTo makes base the checkpoint that the timeline starts from, and moves all newer checkpoints to s.Left. base may be
// the initial state or a retained or abandoned checkpoint. A finished job stays finished only if base is its latest
// one.
func (s *State) goTo(base CheckpointID) {
	s.Finished = s.Finished && base == s.Newest()
	if base != s.Newest() {
		s.SavedAt = 0
		s.Forks = append(slices.Clip(s.Forks), Fork{s.Timeline, base})
	}
	i := slices.Index(s.Cuts, base) + 1
	s.Left = slices.Concat(s.Left, s.Cuts[i:])
	s.Cuts = slices.Clone(s.Cuts[:i])
	if j := slices.Index(s.Left, base); j >= 0 {
		s.Left = slices.Delete(s.Left, j, j+1)
		s.Cuts = append(s.Cuts, base)
	}
	s.Base = base
}

// enter installs the rank assignment of d and updates s.Since. A rank whose client is newly invited to a round counts
// as reassigned, even if its worker is the same.
func (s *State) enter(d *Decision) {
	old := *s
	s.View, s.Ranks, s.Out = d.View, d.Ranks, d.Out
	s.Since = make([]uint64, len(d.Ranks))
	for r := range s.Since {
		if s.Since[r] = d.View; !d.Anew && r < len(old.Ranks) && old.Ranks[r] == d.Ranks[r] && old.In(r) == s.In(r) && (d.Round == nil || d.Round.Lags(r)) {
			s.Since[r] = old.Since[r]
		}
	}
}

// Newest returns the latest recorded checkpoint, or the zero value (the initial state) if there is none.
func (s *State) Newest() CheckpointID {
	if len(s.Cuts) == 0 {
		return CheckpointID{}
	}
	return s.Cuts[len(s.Cuts)-1]
}

// Kept describes the checkpoints that must not be deleted: the retained and the abandoned ones, and any that a decision
// not yet applied may record. The last case matters because a restarted process learns decisions one by one.
type Kept struct {
	Timeline uint64
	Cuts     []CheckpointID // retained checkpoints, oldest first
	Left     []CheckpointID // checkpoints abandoned by a rollback
}

// Kept returns the checkpoints that must not be deleted now.
func (s *State) Kept() Kept {
	return Kept{s.Timeline, slices.Clone(s.Cuts), slices.Clone(s.Left)}
}

// Obsolete reports whether checkpoint id may be deleted. The initial state never may, because a job can roll back to
// it. Nor may a checkpoint beyond the latest recorded step, because the record may come from an old backup of the
// store.
func (k *Kept) Obsolete(id CheckpointID) bool {
	n := len(k.Cuts)
	if n == 0 || id == (CheckpointID{}) || id.Timeline > k.Timeline || id.Step > k.Cuts[n-1].Step {
		return false
	}
	if id.Step == k.Cuts[n-1].Step && id.Timeline > k.Cuts[n-1].Timeline {
		return false // It may supersede an uneven checkpoint.
	}
	return !slices.Contains(k.Cuts, id) && !k.LeftBehind(id)
}

// LeftBehind reports whether checkpoint id was abandoned by a rollback to an earlier checkpoint.
func (k *Kept) LeftBehind(id CheckpointID) bool { return slices.Contains(k.Left, id) }

// Member returns the worker that serves rank r; ok is false if the rank is unassigned.
func (s *State) Member(r int) (m Member, ok bool) {
	if r < 0 || r >= len(s.Ranks) || s.Ranks[r].Worker == "" {
		return Member{}, false
	}
	return s.Ranks[r], true
}

// In reports whether rank r takes part in steps, that is, whether it has not been marked as Out.
func (s *State) In(r int) bool { return r >= len(s.Out) || !s.Out[r] }

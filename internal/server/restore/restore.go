// Package restore determines where a job continues after the coordination store was lost or reverted to an old copy,
// using what the servers have on their disks. It is pure: `tributary restore` and the fault simulation run the same code.
package restore

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/place"
)

// Holding describes the checkpoint files and decisions of a job that one live server has on its disk.
type Holding struct {
	Node  string        `json:"node"`
	Files []ledger.Part `json:"files,omitempty"`
	// Decided is the state after the decisions in the server's journal, which may lack the latest ones or be empty.
	Decided ledger.State `json:"decided"`
	// Shardings are the numbers of shards in later timelines, as read from the server's checkpoint files.
	Shardings []ledger.Sharding `json:"shardings,omitempty"`
	// Uneven lists those of Files in which ranks are behind the checkpoint's step, unless Decided records them.
	Uneven []UnevenFile `json:"uneven,omitempty"`
	// Revision is the highest revision of the lost store that the server knows.
	Revision uint64 `json:"revision,omitempty"`
}

// Errors of [Record].
var (
	// ErrClock means that a clock was set back, so that the new store would repeat fencing tokens of the lost one.
	ErrClock = errors.New("a clock was set back")
	// ErrIncomplete means that every checkpoint lacks at least one part.
	ErrIncomplete = errors.New("no checkpoint is complete")
)

// skipped is the number of timelines that are skipped after the latest one found, because absent servers and workers
// may know later ones.
const skipped = 100

// Record builds the job's record for a new store that has reached the given revision, so that the job continues from
// its latest complete checkpoint. all must not be empty.
//
// Decisions and rank assignments are numbered from that revision. Each earlier one used up a revision of the lost
// store, so no process can know a higher number, even one that is on no disk. The record names owner nodes but no
// processes, so the coordinator starts a new timeline with the processes that it finds.
func Record(t *protocol.Terms, all []Holding, revision uint64) (*ledger.Record, error) {
	f := survey(t, all)
	if f.revision >= revision {
		behind := time.Duration(f.revision-revision+1) * time.Millisecond
		return nil, fmt.Errorf("%w: revisions begin at the time in milliseconds, and this store's are %v behind those of the lost one; set the clocks right, then start the brokers with empty folders again", ErrClock, behind)
	}
	s := ledger.State{N: revision, RestoredAt: revision, View: revision, Timeline: f.timeline + skipped, Shardings: f.led.Shardings, Keep: t.Checkpoints,
		Ranks: make([]ledger.Member, t.Ranks), Since: make([]uint64, t.Ranks),
		Numerics: f.led.Numerics, NumericsFrom: f.led.NumericsFrom, Rollbacks: f.led.Rollbacks, Moves: f.led.Moves, Clients: f.led.Clients,
		Skipped: f.led.Skipped, Failovers: f.led.Failovers, Handovers: f.led.Handovers, LastFailover: f.led.LastFailover}
	s.Study = f.led.Study
	s.Study.Unanswered, s.Study.Ends = false, false // They may be about another step.
	s.Cuts, s.Left = f.checkpoints()
	if len(s.Cuts) == 0 && (len(f.led.Cuts) > 0 || f.led.N == 0 && len(s.Left) > 0) {
		id := slices.MaxFunc(append(s.Left, f.led.Newest()), ledger.CheckpointID.Compare)
		return nil, fmt.Errorf("%w: the one at step %d lacks shards %v; start the absent servers, or copy their folders to a live one", ErrIncomplete, t.Progress(id.Step), f.lacks(id))
	}
	s.Base, s.Next = s.Newest(), s.Newest().Step
	// Servers that were cut off may have continued the old timelines, so every restore is a fork.
	s.Forks = append(slices.Clip(f.led.Forks), ledger.Fork{Timeline: s.Timeline, From: s.Base})
	s.Extra = f.led.Extra
	s.Fallback, s.Copied = f.led.Fallback, f.led.Copied
	if s.Newest() == f.led.Newest() {
		s.SavedAt = f.led.SavedAt
	}
	for _, id := range slices.Concat(s.Cuts, s.Left) {
		if u := f.unevenness(id); u.Behind > 0 {
			s.Uneven = append(s.Uneven, u)
		}
	}
	s.Finished = s.SavedSteps() == t.Steps || f.led.Final && s.SavedSteps() == f.led.StopAt
	s.Spent, s.Uncounted = f.spent(all), f.Privacy != nil
	if !s.Finished && (f.led.Halted || f.led.Stopped && !f.led.Moving) {
		s.Stopped, s.StopAt, s.Reason = true, s.Base.Step, f.led.Reason
	}
	owners := f.owners(s.Base)
	s.Placement, s.Epochs = ledger.Placement{}.Or(owners), slices.Repeat([]uint64{revision}, len(owners))
	s.Shardings = append(s.Shardings, ledger.Sharding{Timeline: s.Timeline, Shards: len(owners)})
	return &ledger.Record{State: s, Last: &ledger.Decision{N: s.N + 1, Kind: ledger.Lead, Timeline: s.Timeline, Leader: owners[0]}}, nil
}

// found is the combined information from all servers' holdings.
type found struct {
	*protocol.Terms
	led                ledger.State // the newest state, with all shardings
	all                []Holding
	nodes              []string
	holders            map[ledger.Part][]string
	timeline, revision uint64 // the highest that any server knows
	// diverged is the highest timeline in any holding's decisions. It is beyond led's only if servers
	// have continued from an old copy of the store.
	diverged uint64
}

func survey(t *protocol.Terms, all []Holding) *found {
	f := &found{Terms: t, all: all, holders: map[ledger.Part][]string{}}
	shards := map[uint64]int{}
	for _, h := range all {
		if h.Decided.Progress().Compare(f.led.Progress()) > 0 {
			f.led = h.Decided
		}
		f.nodes, f.diverged = append(f.nodes, h.Node), max(f.diverged, h.Decided.Timeline)
		f.timeline, f.revision = max(f.timeline, h.Decided.Timeline), max(f.revision, h.Revision, h.Decided.N)
		for _, p := range h.Files {
			f.holders[p], f.timeline = append(f.holders[p], h.Node), max(f.timeline, p.Cut.Timeline)
		}
		for _, x := range slices.Concat(h.Shardings, h.Decided.Shardings) {
			if x.Shards > 0 && x.Shards <= ledger.MaxShards {
				shards[x.Timeline] = x.Shards
			}
		}
	}
	for _, x := range f.led.Shardings { // a history that diverged uses the same timelines
		if x.Shards > 0 && x.Shards <= ledger.MaxShards {
			shards[x.Timeline] = x.Shards
		}
	}
	f.led.Shardings = nil
	for _, timeline := range slices.Sorted(maps.Keys(shards)) {
		f.led.Shardings = append(f.led.Shardings, ledger.Sharding{Timeline: timeline, Shards: shards[timeline]})
	}
	return f
}

// lacks returns the shards whose part of checkpoint id is on no live server.
func (f *found) lacks(id ledger.CheckpointID) (shards []int) {
	for k := range f.led.Parts(id, f.Shards) {
		if f.holders[ledger.Part{Cut: id, Shard: k}] == nil {
			shards = append(shards, k)
		}
	}
	return shards
}

// checkpoints returns the complete checkpoints that lead up to the latest one, and the others, which are retained
// because an absent server may complete them.
func (f *found) checkpoints() (whole, left []ledger.CheckpointID) {
	ids := slices.Clone(f.led.Cuts)
	for p := range f.holders {
		if id := p.Cut; id.Timeline > f.diverged || id.Timeline >= f.led.Timeline && f.led.Supersedes(id.Step) {
			ids = append(ids, id) // it may have been recorded since
		}
	}
	slices.SortFunc(ids, ledger.CheckpointID.Compare)
	left = slices.Clone(f.led.Left)
	for _, id := range slices.Backward(slices.Compact(ids)) {
		precedes := whole == nil || id.Step < whole[0].Step || id.Step == whole[0].Step && f.unevenness(id).Behind > 0
		if f.lacks(id) == nil && id.Step <= f.Steps && precedes {
			whole = slices.Insert(whole, 0, id)
		} else {
			left = append(left, id)
		}
	}
	return whole, left
}

// owners returns a node for each shard of checkpoint id: one that holds the shard's file or, if none does, any live
// one.
func (f *found) owners(id ledger.CheckpointID) []string {
	owners := make([]string, f.led.Parts(id, f.Shards))
	for k := range owners {
		nodes := f.holders[ledger.Part{Cut: id, Shard: k}]
		if nodes == nil {
			nodes = f.nodes
		}
		owners[k] = place.Ranked(f.Job, uint64(k), nodes)[0]
	}
	return owners
}

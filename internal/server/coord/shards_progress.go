package coord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
)

// reached returns the highest step that any shard has reached.
func (sr *shardReports) reached() (step uint64) {
	for i := range sr.all {
		step = max(step, sr.all[i].hi)
	}
	return step
}

// lowest returns the highest step that all chunks and ranks are known to have reached.
func (sr *shardReports) lowest() uint64 {
	step := sr.cfg.Steps
	for i := range sr.all {
		step = min(step, sr.all[i].lo)
	}
	return max(step, sr.led.SavedSteps())
}

// furthest returns the highest step that all chunks of some shard have reached.
func (sr *shardReports) furthest() (step uint64) {
	for i := range sr.all {
		step = max(step, sr.all[i].lo)
	}
	return step
}

// declined returns the highest step at which any shard has declined a timed checkpoint.
func (sr *shardReports) declined() (step uint64) {
	for i := range sr.all {
		step = max(step, sr.all[i].declined)
	}
	return step
}

// allRun reports whether every shard has reported its progress in this timeline.
func (sr *shardReports) allRun() bool {
	return !slices.ContainsFunc(sr.all, func(s shardInfo) bool { return !s.running })
}

// lastAdvance returns when a shard last completed a step, or when this coordinator started.
func (sr *shardReports) lastAdvance() time.Duration {
	at := sr.started
	for i := range sr.all {
		at = max(at, sr.all[i].advanced)
	}
	return at
}

// timeUntil estimates how long the shards need to reach a step, if steps take as long as the latest one.
func (sr *shardReports) timeUntil(step uint64, now time.Duration) (longest time.Duration) {
	for i := range sr.all {
		if s := &sr.all[i]; s.lo < step {
			open := max(0, s.advanced+s.took-now)
			longest = max(longest, open+time.Duration(step-s.lo-1)*s.took)
		}
	}
	return longest
}

// unsavedTo returns the step up to which a new timeline would roll the job back, if it is beyond the latest checkpoint.
func (sr *shardReports) unsavedTo() uint64 {
	if sr.led.AtStop() { // The checkpoint also holds the chunks that are ahead.
		return sr.led.StopAt
	}
	return sr.reached()
}

// inherit remembers how far the job had come under the previous coordinator.
func (sr *shardReports) inherit() { sr.before = sr.cfg.Reached }

// forgetInherited forgets that progress, which a rollback has undone.
func (sr *shardReports) forgetInherited() { sr.before = 0 }

// firstAtDisk returns the first shard that is blocked on its disk, or -1.
func (sr *shardReports) firstAtDisk() int {
	for k := range sr.all {
		if sr.all[k].disk != "" {
			return k
		}
	}
	return -1
}

// blockedOnDisk reports whether some shard is blocked on its disk.
func (sr *shardReports) blockedOnDisk() bool { return sr.firstAtDisk() >= 0 }

// loading reports whether a shard has yet to load the checkpoint that the timeline starts from. A round that
// opened now would use up its deadline, and a client's pull could be lost because the shard does not exist yet.
func (sr *shardReports) loading() bool {
	return sr.led.Base.Timeline != 0 && sr.led.Next == sr.led.Base.Step && !sr.allRun()
}

// recordable returns the checkpoints that all shards have saved and that may be recorded, lowest step first. It skips
// any that is older than the newest recorded checkpoint, because its data may already be gone.
func (sr *shardReports) recordable() (saved []ledger.CheckpointID) {
	for id := range sr.all[0].saved {
		pastStop := sr.led.Stopped && id.Step > sr.led.StopAt
		if roster.Pending(id, &sr.led.State) && !pastStop && sr.allSaved(id) {
			saved = append(saved, id)
		}
	}
	slices.SortFunc(saved, func(a, b ledger.CheckpointID) int { return cmp.Compare(a.Step, b.Step) })
	return saved
}

func (sr *shardReports) allSaved(id ledger.CheckpointID) bool {
	for i := range sr.all {
		if _, ok := sr.all[i].saved[id]; !ok {
			return false
		}
	}
	return true
}

// checkpointDecision returns the decision that records checkpoint id, which all shards have saved.
func (sr *shardReports) checkpointDecision(id ledger.CheckpointID, single bool) *ledger.Decision {
	parts := make([]ledger.RankSteps, len(sr.all))
	for k := range parts {
		parts[k] = sr.all[k].saved[id]
	}
	u := ledger.CombineRankSteps(id, parts)
	return &ledger.Decision{Kind: ledger.Checkpoint, Step: id.Step, Single: single, Behind: u.Behind, Split: u.Split}
}

// applyCheckpoint forgets the shards' saved checkpoints up to the step of the one that d records.
func (sr *shardReports) applyCheckpoint(d *ledger.Decision) {
	for i := range sr.all {
		maps.DeleteFunc(sr.all[i].saved, func(id ledger.CheckpointID, _ ledger.RankSteps) bool { return id.Step <= d.Step })
	}
}

// sameData returns the pair of ranks or learners whose contributions are identical in all shards,
// or "". Built-in workers are left out: they divide the data themselves. So are nodes, which push parameters.
func (sr *shardReports) sameData() (pair string) {
	if !sr.cfg.Own || sr.cfg.Stride > 0 {
		return ""
	}
	for i := range sr.all {
		switch found := sr.all[i].same; {
		case found == protocol.AllZero:
		case found == "" || pair != "" && found != pair:
			return ""
		default:
			pair = found
		}
	}
	return pair
}

// embeddings returns the size of the job's tables, or nil unless every shard has reported its part in this timeline.
func (sr *shardReports) embeddings() *watch.Embeddings {
	if len(sr.cfg.Tables()) == 0 || len(sr.all) == 0 {
		return nil
	}
	e := &watch.Embeddings{Limit: sr.cfg.EmbeddingMemory, Tables: make([]watch.Table, len(sr.cfg.Tables()))}
	for k := range sr.all {
		sizes := &sr.all[k].tables
		if sizes.Rows == nil {
			return nil
		}
		e.Used = max(e.Used, float64(sizes.FullestChunk)/float64(max(1, sr.cfg.BucketMemory())))
		for i, rows := range sizes.Rows {
			e.Tables[i].Rows += rows
		}
	}
	for i := range e.Tables {
		t := &e.Tables[i]
		t.Name = sr.cfg.Tables()[i].Name
		t.Bytes = t.Rows * sr.cfg.Tables()[i].RowBytes()
		e.Bytes += t.Bytes
	}
	return e
}

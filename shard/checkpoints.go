package shard

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/shard/model"
	"tributary/snapshot"
)

// checkpoints collects the shard's part of each checkpoint and passes it to the driver for writing.
type checkpoints struct {
	*core
	model     *model.Model
	states    *states
	residuals *residuals
	pending   []*pendingCheckpoint
	saving    map[ledger.CheckpointID]bool // collected but not yet recorded by a decision; true once on disk
	complete  []Out                        // collected and waiting to be written
	writing   *Out                         // the write that is in progress or will be retried
	unsaved   unsaved                      // why that write failed
	skipped   []steps                      // versions at which no checkpoint is taken; see observeStore
	unstored  bool                         // the store currently cannot record decisions
}

// steps is the range of steps from lo to hi−1.
type steps struct{ lo, hi uint64 }

// underWay returns the checkpoint write that the driver is performing now, or nil. A new timeline does not cancel it.
func (s *checkpoints) underWay() *Out {
	if s.unsaved.again != 0 {
		return nil
	}
	return s.writing
}

// pendingCheckpoint is a checkpoint that is being collected. Each chunk is copied when it reaches the step, so that
// training does not stop (C12).
type pendingCheckpoint struct {
	step  uint64
	got   []bool
	left  int
	parts []snapshot.Section
}

// dueAt reports whether a checkpoint is taken when the job reaches version v. None is taken of the initial parameters
// or between the phases of an update.
func (s *checkpoints) dueAt(v uint64) bool {
	if v == 0 || v%s.phases != 0 {
		return false
	}
	return v == s.cfg.Steps || s.led.Stopped && v == s.led.StopAt || s.cfg.CutEvery > 0 && v%s.cfg.CutEvery == 0 && !s.skips(v)
}

// observeStore suspends periodic checkpoints while the store cannot record decisions (unstored is true), because they
// would fill the disk, and resumes them afterwards. Chunks reach a version at different times, so a change only affects
// versions that no chunk has reached yet.
func (s *checkpoints) observeStore(unstored bool) {
	if unstored == s.unstored {
		return
	}
	s.unstored = unstored
	lo, hi := s.closer.Steps()
	if !unstored {
		s.skipped[len(s.skipped)-1].hi = hi + 1
		return
	}
	s.skipped = slices.DeleteFunc(s.skipped, func(x steps) bool { return x.hi <= lo })
	s.skipped = append(s.skipped, steps{hi + 1, math.MaxUint64})
}

func (s *checkpoints) skips(v uint64) bool {
	return slices.ContainsFunc(s.skipped, func(x steps) bool { return x.lo <= v && v < x.hi })
}

// capture copies chunk ci into a pending checkpoint if one is due at the chunk's version, and finishes the checkpoint
// after its last chunk.
func (s *checkpoints) capture(ci int) {
	v, level := s.closer.Level(ci)
	if !level || s.phase != running || !s.dueAt(v) || s.saved(v) {
		return
	}
	// With staleness, chunks may be at different steps, so several checkpoints may be pending.
	i := slices.IndexFunc(s.pending, func(c *pendingCheckpoint) bool { return c.step == v })
	if i < 0 {
		i = len(s.pending)
		s.pending = append(s.pending, &pendingCheckpoint{step: v, got: make([]bool, s.cfg.Chunks.Len()), left: s.cfg.Chunks.Len()})
	}
	c := s.pending[i]
	if c.got[ci] {
		return
	}
	c.got[ci] = true
	c.left--
	s.copyChunk(c, ci)
	if c.left == 0 {
		s.pending = slices.Delete(s.pending, i, i+1)
		s.finish(c)
	}
}

// saved reports whether the checkpoint at version v has already been collected in this timeline, or is the one that the
// timeline started from.
func (s *checkpoints) saved(v uint64) bool {
	id := ledger.CheckpointID{Timeline: s.led.Timeline, Step: v}
	if _, ok := s.saving[id]; ok {
		return true
	}
	return slices.Contains(s.led.Cuts, id) || s.led.Base.Step == v && s.led.Base.Timeline != 0
}

func (s *checkpoints) copyChunk(c *pendingCheckpoint, ci int) {
	n := len(c.parts)
	c.parts = s.model.AppendChunk(c.parts, ci, c.step)
	s.checkFinite(c.step, c.parts[n:])
	c.parts = s.residuals.appendTo(c.parts, ci, c.step)
}

// checkFinite halts the job if the checkpoint sections of version v contain a NaN or an infinity.
func (s *checkpoints) checkFinite(v uint64, parts []snapshot.Section) {
	if name, at := model.NonFinite(parts); at >= 0 && s.failure == "" {
		s.stop(fmt.Sprintf("step %d made %q non-finite, in shard %d at %d", v/s.phases, name, s.cfg.ID, at))
	}
}

// finish adds the state that belongs to no chunk to a fully collected checkpoint, and queues it for writing.
func (s *checkpoints) finish(c *pendingCheckpoint) {
	v, parts, copied := c.step, c.parts, len(c.parts)
	parts = s.model.AppendWhole(parts, v)
	parts = s.states.appendTo(parts, v)
	if x := s.closer.Counters(); x != nil {
		parts = append(parts, snapshot.Section{Name: "applied", Range: s.model.Range(), F64: x})
	}
	s.checkFinite(v, parts[copied:])
	if s.failure != "" {
		return
	}
	id := ledger.CheckpointID{Timeline: s.led.Timeline, Step: v}
	s.saving[id] = false
	s.complete = append(s.complete, Out{Kind: SaveCheckpoint, Cut: id, Sections: parts})
	s.writeNext()
}

// writeNext passes the oldest queued checkpoint to the driver, unless a write is already in progress.
func (s *checkpoints) writeNext() {
	if s.writing == nil && len(s.complete) > 0 {
		next := s.complete[0]
		s.writing = &next
		s.outs = append(s.outs, next)
		s.complete = slices.Delete(s.complete, 0, 1)
	}
}

// hasRoom reports whether the checkpoint queue allows the step that produces version v. Each checkpoint takes as much
// memory as the shard, so at most two may be in progress. A slow disk blocks the step that would start a third.
func (s *checkpoints) hasRoom(v uint64) bool {
	if !s.dueAt(v) || s.saved(v) || slices.ContainsFunc(s.pending, func(c *pendingCheckpoint) bool { return c.step == v }) {
		return true
	}
	under := len(s.pending) + len(s.complete)
	if s.writing != nil {
		under++
	}
	return under < 2
}

// unsaved describes a failed checkpoint write.
type unsaved struct {
	why   string
	again time.Duration // time of the next attempt; 0 while one is in progress
}

// resaveEvery is the delay before a shard retries a failed checkpoint write.
const resaveEvery = time.Second

// resave retries a failed checkpoint write once its delay has passed.
func (s *checkpoints) resave(now time.Duration) {
	if u := &s.unsaved; u.again != 0 && now >= u.again {
		u.again = 0
		s.outs = append(s.outs, *s.writing)
	}
}

// recorded handles the decision that records the checkpoint at step. It stops tracking written checkpoints up to that
// step, and drops rank states that are no longer needed.
func (s *checkpoints) recorded(step uint64) {
	maps.DeleteFunc(s.saving, func(id ledger.CheckpointID, done bool) bool { return done && id.Step <= step })
	s.states.forget()
}

// unrecorded returns the checkpoints that this shard has written but no decision has recorded yet, ordered by step.
func (s *checkpoints) unrecorded() []ledger.CheckpointID {
	var ids []ledger.CheckpointID
	for id, done := range s.saving {
		if done {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b ledger.CheckpointID) int { return cmp.Compare(a.Step, b.Step) })
	return ids
}

func (s *checkpoints) sendSaved(id ledger.CheckpointID) {
	h := s.header(wire.Saved)
	h.Timeline, h.Step = id.Timeline, id.Step
	s.toCoord(h, nil)
}

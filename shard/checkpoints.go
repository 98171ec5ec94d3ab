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

// checkpoints collects a shard's parts of checkpoints and has the driver write them.
type checkpoints struct {
	*core
	model     *model.Model
	states    *states
	residuals *residuals
	pending   []*pendingCut
	saving    map[ledger.CutID]bool // complete here and not yet recorded by decision; true: on disk
	complete  []Out                 // those that wait to be written
	writing   *Out                  // the one that the driver writes, or is to write again
	unsaved   unsaved               // why it has not yet
	skipped   []steps               // none is taken at these versions, see heedStore
	unstored  bool                  // decisions are not stored at present
}

// steps are those from lo up to and without hi.
type steps struct{ lo, hi uint64 }

// underWay is what the driver is writing, which a new timeline does not take back.
func (s *checkpoints) underWay() *Out {
	if s.unsaved.again != 0 {
		return nil
	}
	return s.writing
}

// pendingCut is a snapshot being collected: chunks are copied as they reach
// the step, so that training does not stop (C12).
type pendingCut struct {
	step  uint64
	got   []bool
	left  int
	parts []snapshot.Section
}

// cutAt reports whether a cut is taken when the job reaches version v: never
// between two phases of an update, nor of the initial parameters.
func (s *checkpoints) cutAt(v uint64) bool {
	if v == 0 || v%s.phases != 0 {
		return false
	}
	return v == s.cfg.Steps || s.led.Stopped && v == s.led.StopAt || s.cfg.CutEvery > 0 && v%s.cfg.CutEvery == 0 && !s.skips(v)
}

// heedStore takes no further cuts, but for the last one, while no decision can record
// them: they would fill the disk. The chunks of a cut all reach its version after each
// other, and have to agree: what some may have begun is finished by all, and what some
// may have left out by none.
func (s *checkpoints) heedStore(unstored bool) {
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

// capture copies chunk ci if its version is one at which a cut is taken.
func (s *checkpoints) capture(ci int) {
	v, level := s.closer.Level(ci)
	if !level || s.phase != running || !s.cutAt(v) || s.saved(v) {
		return
	}
	// With staleness, chunks may be at different steps, so several cuts may be
	// under way.
	i := slices.IndexFunc(s.pending, func(c *pendingCut) bool { return c.step == v })
	if i < 0 {
		i = len(s.pending)
		s.pending = append(s.pending, &pendingCut{step: v, got: make([]bool, s.cfg.Chunks.Len()), left: s.cfg.Chunks.Len()})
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

// saved reports whether a cut at v needs no (further) saving in this timeline.
func (s *checkpoints) saved(v uint64) bool {
	id := ledger.CutID{Timeline: s.led.Timeline, Step: v}
	if _, ok := s.saving[id]; ok {
		return true
	}
	return slices.Contains(s.led.Cuts, id) || s.led.Base.Step == v && s.led.Base.Timeline != 0
}

func (s *checkpoints) copyChunk(c *pendingCut, ci int) {
	n := len(c.parts)
	c.parts = s.model.AppendChunk(c.parts, ci, c.step)
	s.checkFinite(c.step, c.parts[n:])
	c.parts = s.residuals.appendTo(c.parts, ci, c.step)
}

// checkFinite halts the job if what belongs to version v is worth nothing in a checkpoint.
func (s *checkpoints) checkFinite(v uint64, parts []snapshot.Section) {
	if name, at := model.NonFinite(parts); at >= 0 && s.failure == "" {
		s.stop(fmt.Sprintf("step %d made %q non-finite, in shard %d at %d", v/s.phases, name, s.cfg.ID, at))
	}
}

// finish hands the finished snapshot to the driver.
func (s *checkpoints) finish(c *pendingCut) {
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
	id := ledger.CutID{Timeline: s.led.Timeline, Step: v}
	s.saving[id] = false
	s.complete = append(s.complete, Out{Kind: SaveCut, Cut: id, Sections: parts})
	s.writeNext()
}

// writeNext hands the oldest complete cut to the driver, one at a time.
func (s *checkpoints) writeNext() {
	if s.writing == nil && len(s.complete) > 0 {
		next := s.complete[0]
		s.writing = &next
		s.outs = append(s.outs, next)
		s.complete = slices.Delete(s.complete, 0, 1)
	}
}

// hasRoom reports whether a step that leads to version v may be taken. One cut is
// written and one waits, be it complete or not; a slow disk then holds back the
// step before the next one, for each takes as much memory as the shard.
func (s *checkpoints) hasRoom(v uint64) bool {
	if !s.cutAt(v) || s.saved(v) || slices.ContainsFunc(s.pending, func(c *pendingCut) bool { return c.step == v }) {
		return true
	}
	under := len(s.pending) + len(s.complete)
	if s.writing != nil {
		under++
	}
	return under < 2
}

// unsaved is why a cut is not written yet.
type unsaved struct {
	why   string
	again time.Duration // when to try again; 0: trying
}

// resaveEvery is how long a shard waits before it tries again to write a cut.
const resaveEvery = time.Second

// resave tries again to write a cut when it is time.
func (s *checkpoints) resave(now time.Duration) {
	if u := &s.unsaved; u.again != 0 && now >= u.again {
		u.again = 0
		s.outs = append(s.outs, *s.writing)
	}
}

// recorded forgets what newer cuts have overtaken on its way.
func (s *checkpoints) recorded(step uint64) {
	maps.DeleteFunc(s.saving, func(id ledger.CutID, done bool) bool { return done && id.Step <= step })
	s.states.forget()
}

// savedCuts are the cuts written here but not yet recorded, in a fixed order.
func (s *checkpoints) savedCuts() []ledger.CutID {
	var ids []ledger.CutID
	for id, done := range s.saving {
		if done {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b ledger.CutID) int { return cmp.Compare(a.Step, b.Step) })
	return ids
}

func (s *checkpoints) sendSaved(id ledger.CutID) {
	h := s.header(wire.Saved)
	h.Timeline, h.Step = id.Timeline, id.Step
	s.toCoord(h, nil)
}

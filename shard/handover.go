package shard

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
)

// In a handover all shards wait before one step, and some restart on other servers (C13). Each old replica leaves a copy
// of its state in memory, which the new ones load like a checkpoint. Staged pushes are dropped, and sent again.

// startingPoint returns the state from which the shard begins its timeline.
func (s *Shard) startingPoint() ledger.CheckpointID {
	if h := s.led.LastHandover; h.Has(s.cfg.ID) {
		return ledger.CheckpointID{Timeline: s.led.Timeline, Step: h.Step}
	}
	return s.led.Base
}

// startsFromCopy reports whether a handover has started this replica.
func (s *Shard) startsFromCopy() bool { return s.base != s.led.Base && !s.led.Finished }

// isReplaced reports whether a handover has given the shard to newer replicas than this running one.
func (s *Shard) isReplaced() bool {
	h := s.led.LastHandover
	return s.phase == running && h.Has(s.cfg.ID) && h.Decision > s.firstEpoch
}

// awaitsCopy reports whether m must wait until the shard has loaded the copy of its handover. The job trains meanwhile,
// and a refused message would be sent again only after a timeout.
func (s *Shard) awaitsCopy(m *wire.Message) bool {
	if s.phase != loading || !s.startsFromCopy() {
		return false
	}
	return m.Kind == wire.Partial || m.Incarnation != 0 && s.current(&m.Header) == wire.ErrBusy
}

// isAt reports whether all chunks and all ranks' states have version v.
func (s *Shard) isAt(v uint64) bool {
	return s.failure == "" && s.closer.FirstOpen() == v && s.states.completeSteps() == v
}

// standstill returns whether the shard can be handed over at the step of its promise. A new replica would not complete
// a checkpoint, and must not write the file of that step a second time.
func (s *Shard) standstill() wire.Standstill {
	v, q := s.promise.step, s.checkpoints
	if v == protocol.Latest || s.led.Home.Owners == nil {
		return wire.Standstill{}
	}
	saves := q.isSaving(v) || q.saving[ledger.CheckpointID{Timeline: s.led.Timeline, Step: v}]
	return wire.Standstill{Reached: s.isAt(v) && !saves, Bytes: q.size() + s.StateBytes() + rawBytes(q.constants)}
}

// reportStandstill tells the coordinator at once if version v, which a chunk has just reached, allows a handover.
func (s *Shard) reportStandstill(v uint64) {
	if v == s.promise.step && s.isAt(v) && s.standstill().Reached {
		s.sendReport(s.now)
		s.sendHeld(v)
	}
}

// Sections returns the state from which other replicas continue the shard with step v, or nil unless the shard waits
// before that step. The sections refer to the shard's memory, and are valid until its next input.
func (s *Shard) Sections(v uint64) (sections []snapshot.Section) {
	if s.phase != running && s.phase != handedOver || !s.isAt(v) {
		return nil
	}
	c := s.checkpoints.newPending(v)
	for ci := range c.chunks {
		sections = s.model.ViewChunk(sections, ci, v)
	}
	s.states.addTo(c)
	return slices.Concat(s.model.AppendWhole(sections, v), c.pieces, c.rest, s.checkpoints.constants)
}

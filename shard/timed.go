package shard

import (
	"slices"

	"tributary/internal/core/ledger"
)

// namedSteps holds the steps that coordinators have named for a timed checkpoint in this timeline. A step arrives with
// the coordinator's heartbeat, which is an input, so both replicas decide alike.
type namedSteps struct {
	highest  uint64 // Only a step above it can be accepted, because heartbeats repeat and may be reordered.
	accepted uint64 // the step at which a checkpoint is due, or 0
	declined uint64 // the highest step that was named in vain
}

// mostUnrecorded bounds the files of checkpoints that another shard has missed. They stay until a later checkpoint is
// recorded, because a stop at their step relies on them.
const mostUnrecorded = 2

// acceptNamed decides whether to take a timed checkpoint at version v. It reports whether v has replaced the step that
// was accepted before. That never happens while a checkpoint is pending, because one that only some chunks have reached
// would block the queue.
func (s *checkpoints) acceptNamed(v uint64) bool {
	if v == 0 || v == s.named.highest {
		return false
	}
	_, hi := s.closer.Steps()
	late := v <= max(hi, s.closer.FirstOpen(), s.named.highest)
	busy := len(s.pending) > 0 || s.wary || s.unstored || len(s.saving) >= mostUnrecorded
	s.named.highest = max(s.named.highest, v)
	if late || busy || !s.traits.Lockstep {
		s.decline(v)
		return false
	}
	s.named.accepted = v
	return true
}

// decline makes the reports say that the shard takes no timed checkpoint at version v.
func (s *checkpoints) decline(v uint64) {
	if v > s.named.declined {
		s.named.declined = v
		s.reportDue = true
	}
}

// giveUpTimed reports whether nothing but its named step needs the pending checkpoint c, and in that case declines the
// step. The caller removes c.
func (s *checkpoints) giveUpTimed(c *pendingCheckpoint) bool {
	v := c.id.Step
	if v != s.named.accepted || s.required(v) {
		return false
	}
	s.named.accepted = 0
	s.decline(v)
	if s.begun == v { // A stop at this step must begin the checkpoint again.
		s.begun--
	}
	return true
}

// dropTimed removes checkpoint id after a failed write if it is a timed one, and reports whether it did. Training must
// not wait for such a checkpoint.
func (s *checkpoints) dropTimed(id ledger.CheckpointID) bool {
	if !s.writes(id) || !s.giveUpTimed(s.pending[0]) {
		return false
	}
	s.pending = slices.Delete(s.pending, 0, 1)
	return true
}

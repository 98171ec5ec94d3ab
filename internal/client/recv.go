package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

func (s *Session) recv(m *wire.Message) {
	switch m.Kind {
	case wire.Welcome:
		s.handleWelcome(m)
		return
	case wire.News:
		s.beaconAt = s.now
		s.handleDecisions(m)
		return
	case wire.Peer, wire.AskPeer, wire.SentPeer:
		s.nodes.handle(m)
		return
	case wire.Answer:
		s.enrolled.sendAnswer(ledger.CheckpointID{Timeline: m.Timeline, Step: m.Step})
		return
	case wire.Failing:
		s.retries.handleExcuse(m)
		return
	case wire.Call:
		if s.learner != nil && m.Timeline == s.led.Timeline {
			s.learner.pacer.Heard(m.Step)
		}
		return
	}
	// All other messages must come from a shard's owner in the current timeline.
	if s.plan == nil || s.inc == 0 && m.Kind != wire.Found || int(m.Shard) >= len(s.ranges) {
		return
	}
	s.led.NoteExists(m.Known)
	if m.Timeline > s.led.Timeline || m.Timeline == s.led.Timeline && int(m.Shard) < len(s.led.Epochs) && m.Epoch > s.led.Epochs[m.Shard] {
		s.led.NoteMissing()
	}
	s.fetchDecisions()
	if m.Timeline != s.led.Timeline || int(m.Shard) >= len(s.led.Epochs) || m.Epoch != s.led.Epochs[m.Shard] {
		return
	}
	s.heard[m.Shard] = s.now
	if s.learner != nil {
		s.learner.handle(m)
		return
	}
	switch m.Kind {
	case wire.Ack:
		s.handleAck(m)
	case wire.Params:
		s.handleParams(m)
	case wire.Preview:
		s.pulls.storePreview(m)
	case wire.Confirm:
		s.handleConfirm(m)
	case wire.Matched:
		s.handleMatched(m)
	case wire.AskValues:
		s.pushes.handleAskValues(m)
	case wire.Found:
		s.lookups.handleFound(m)
	case wire.Sent:
		s.handleSent(m)
	case wire.Arrived:
		s.pushes.handleArrived(m)
	case wire.Waiting:
		s.handleWaiting(m)
	case wire.Here:
		s.handleHere(m)
	case wire.State:
		s.ranks.handleState(m)
	case wire.AskState:
		s.pushes.handleAskState(m)
	case wire.StatePiece:
		s.ranks.handleStatePiece(m)
	case wire.AskStatePiece:
		s.pushes.handleAskStatePiece(m)
	}
}

// handleHere handles a shard's reply to askWhere. Once all shards have replied, it sets the rank's next step.
func (s *Session) handleHere(m *wire.Message) {
	if r := s.ranks.collectHere(m); r != nil {
		needed := slices.Min(r.needs)
		s.pushes.markHeldBefore(r.rank, needed)
		r.locate(max(needed, s.pushes.stepAfterFlight(r.rank)))
	}
}

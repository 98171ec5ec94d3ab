package shard

import (
	"tributary/comm/wire"
	"tributary/internal/core/round"
)

// In a federated job, an opaque state belongs to a client, not to the rank that the client fills in a round. The state
// changes only when a round that counts the client is applied. Until then the shard keeps the old and the new state.

// clientState is a federated client's opaque state after a round.
type clientState struct {
	client int
	state  state
	owner  string // the worker that pushed it
}

// keeper returns the index of the shard that stores the opaque state of rank.
func (s *states) keeper(rank int) int { return s.led.State.Keeper(rank, s.cfg.Shards) }

// count sets aside the new state of the client at rank when step t closes with its update. It cannot wait until the
// step is applied, because the next round may have given the rank to another client by then.
func (s *states) count(rank int, t uint64, worker string) {
	if x, ok := s.byRank[stateKey{rank, t + 1}]; ok && s.cfg.Clients > 0 && s.keeper(rank) == s.cfg.ID {
		s.counted = append(s.counted, clientState{s.led.Round.Client(rank), x, worker})
	}
}

// promote makes the states that count has set aside the current states of their clients.
func (s *states) promote() {
	for _, x := range s.counted {
		if s.clients[x.client] = x.state; s.cfg.HasRegisteredClients() {
			s.owners[x.client] = x.owner
		}
	}
	s.counted = nil
}

// ownState returns the code and the state with which to answer request m in a job with registered clients. A state
// reveals its client's updates, so only that client gets it, and not the next holder of the number.
func (s *states) ownState(m *wire.Message, code wire.Code, x state) (wire.Code, state) {
	client := s.led.Round.Client(int(m.Rank))
	switch member, _ := s.led.Member(int(m.Rank)); {
	case code != wire.OK:
		return code, state{}
	case member.Worker != m.Worker:
		return wire.ErrForbidden, state{}
	case s.owners[client] != m.Worker:
		return code, state{}
	}
	return code, x
}

// restoreClient takes a client's state from a checkpoint. One of an earlier release names no owner, and belongs to the
// client that has the number now.
func (s *states) restoreClient(client int, x state) {
	if s.clients[client] = x; s.owners[client] == "" && s.cfg.HasRegisteredClients() {
		s.owners[client] = s.led.ClientName(client)
	}
}

// haltsEmpty counts the rounds in a row without any update, and reports whether it has halted the shard because of them.
// It serves federated jobs whose rounds need no decision; in the others the coordinator counts.
func (s *Shard) haltsEmpty(t uint64, empty bool) bool {
	if !s.cfg.Federated || s.cfg.Clients > 0 || s.cfg.ID != 0 || !empty {
		s.emptyRounds = 0
		return false
	}
	if s.emptyRounds++; uint64(s.emptyRounds) < min(round.MaxEmpty, s.cfg.Steps) {
		return false
	}
	s.stop(round.NoUpdates(t/s.phases+1, s.emptyRounds, nil))
	return true
}

package shard

// In a federated job, an opaque state belongs to a client, not to the rank that the client fills in a round. The state
// changes only when a round that counts the client is applied. Until then the shard keeps the old and the new state.

// clientState is a federated client's opaque state after a round.
type clientState struct {
	client int
	state  []byte
}

// keeper returns the index of the shard that stores the opaque state of rank.
func (s *states) keeper(rank int) int { return s.led.State.Keeper(rank, s.cfg.Shards) }

// count sets aside the new state of the client at rank when step t closes with its update. It cannot wait until the
// step is applied, because the next round may have given the rank to another client by then.
func (s *states) count(rank int, t uint64) {
	if x, ok := s.byRank[stateKey{rank, t + 1}]; ok && s.cfg.Clients > 0 && s.keeper(rank) == s.cfg.ID {
		s.counted = append(s.counted, clientState{s.led.Round.Client(rank), x})
	}
}

// promote makes the states that count has set aside the current states of their clients.
func (s *states) promote() {
	for _, x := range s.counted {
		s.clients[x.client] = x.state
	}
	s.counted = nil
}

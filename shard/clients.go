package shard

// In jobs with rounds a state belongs to a client and not to the place that it takes in
// a round. It changes with a round that counts the client: until then both are kept.

// clientState is what a client has after a round.
type clientState struct {
	client int
	state  []byte
}

// keeper is the shard that keeps the state which belongs to rank.
func (s *states) keeper(rank int) int { return s.led.State.Keeper(rank, s.cfg.Shards) }

// count sets aside the state of a client with which step t closes: by the time it is applied the
// next round may have begun.
func (s *states) count(rank int, t uint64) {
	if x, ok := s.byRank[stateKey{rank, t + 1}]; ok && s.cfg.Clients > 0 && s.keeper(rank) == s.cfg.ID {
		s.counted = append(s.counted, clientState{s.led.Round.Client(rank), x})
	}
}

// promote makes what was set aside the clients' states.
func (s *states) promote() {
	for _, x := range s.counted {
		s.clients[x.client] = x.state
	}
	s.counted = nil
}

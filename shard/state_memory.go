package shard

// StateBytes returns the memory of the states of ranks and clients that the shard holds, is receiving, or keeps for reuse.
func (s *Shard) StateBytes() (bytes int64) {
	counted := map[*statePart]bool{nil: true} // The states of several steps may share a part.
	count := func(parts ...*statePart) {
		for _, p := range parts {
			if !counted[p] {
				counted[p] = true
				bytes += int64(len(p.Data))
			}
		}
	}
	for _, x := range s.states.byRank {
		count(x[:]...)
	}
	for _, x := range s.states.clients {
		count(x[:]...)
	}
	for _, p := range s.states.spare {
		count(p)
	}
	for _, x := range s.states.incoming {
		for part, ref := range x.offered {
			if count(x.state[part]); x.state[part] == nil {
				bytes += int64(ref.Len)
			}
		}
	}
	return bytes
}

package client

// handleFailover reacts to a failover. The shards whose epoch is above known, the number of decisions that the session had
// before, have a new owner. It has everything that the old one acknowledged, but requests and replies may be lost, so
// the session asks for them now instead of waiting for its timers.
func (s *Session) handleFailover(known uint64) {
	promoted := false
	for k, chunks := range s.ranges {
		if k >= len(s.led.Epochs) || s.led.Epochs[k] <= known {
			continue
		}
		promoted = true
		s.heard[k] = s.now
		if s.learner != nil {
			s.learner.link.lost(k)
			continue
		}
		for d := range s.downloads {
			d.requestAgain(chunks, s.now, s.cfg.Retry)
		}
	}
	if !promoted || s.learner != nil {
		return
	}
	s.ranks.expireQueries()
	s.ranks.probeLoads()
	s.lookups.probeNow()
	s.pushes.probeNewOwners()
}

// probeNewOwners asks about all contributions in flight after a failover, and retires their buffers.
func (p *pushes) probeNewOwners() {
	p.buffers.retire()
	for _, c := range p.flight.all {
		c.since, c.wait = p.now, p.cfg.Retry
		p.probe(c)
	}
}

// lost marks every request that a shard has not answered as lost, so that it is sent again.
func (k *link) lost(shard int) {
	if shard < len(k.shards) {
		k.seq++
		k.shards[shard] = echoes{answered: k.seq, at: k.s.now, wait: k.s.cfg.Retry}
	}
}

// retire ensures that no pushed buffer is used again, because a replaced primary may read it indefinitely. Unlike
// [buffers.abandon] it keeps the memory until the step has committed, since the new owner may need it.
func (b *buffers) retire() {
	for _, x := range b.all {
		x.retired = x.retired || x.use == pushed || x.use == redone
	}
}

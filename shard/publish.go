package shard

import (
	"fmt"

	"tributary/comm/wire"
)

// publish hands out chunk ci at its newest version: to everyone when the job
// broadcasts, else to the workers that asked.
func (s *readers) publish(ci int) {
	c, newest := &s.chunks[ci], s.closer.Version(ci)
	if s.cfg.Broadcast {
		h, tail := s.params(ci, newest, true, true)
		s.outs = append(s.outs, Out{Kind: ToWorkers, H: h, Tail: tail, Stays: true})
		s.stats.BytesOut += uint64(len(tail))
		c.parked = c.parked[:0]
		return
	}
	rest := c.parked[:0]
	for _, p := range c.parked {
		if p.version > newest {
			rest = append(rest, p)
			continue
		}
		if s.model.Has(p.version, newest) {
			s.handOut(ci, p)
		}
	}
	c.parked = rest
}

// handOut sends the version of chunk ci that a worker asked for.
func (s *readers) handOut(ci int, p parked) {
	stays := p.works && s.traits.Lockstep
	h, tail := s.params(ci, p.version, p.works, stays)
	h.Seq = p.seq
	s.toWorker(p.worker, h, tail)
	s.outs[len(s.outs)-1].Stays = stays
}

// params is the message that carries version v of chunk ci: as the job says to workers that
// compute on it, else to the last bit. Where it stays as it is its checksum can be left to
// the connection.
func (s *readers) params(ci int, v uint64, works, stays bool) (wire.Header, []byte) {
	sum := !stays || !s.cfg.Unsummed
	if works && s.cfg.Pull != wire.F32 {
		tail, bad := s.model.Encoded(ci, v, s.cfg.Pull)
		if bad >= 0 && s.failure == "" {
			i := s.cfg.Layout.Chunk(s.cfg.Chunks.Lo+ci).Lo + bad
			t := s.cfg.Layout.Find(i)
			s.stop(fmt.Sprintf("parameter %d of tensor %q is %v, more than %v can carry: encoding.pull must be bf16 or f32", i-t.Offset, t.Name, s.model.Params(ci, v)[bad], s.cfg.Pull))
		}
		return s.carrying(ci, v, s.cfg.Pull, tail, sum)
	}
	return s.numbers(ci, v, s.model.Params(ci, v), sum)
}

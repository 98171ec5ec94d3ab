package client

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
	"tributary/optim"
)

// Most waits are for a slower worker or a loading shard, and then all workers wait at once. So a worker that repeats a
// question asks only one shard of each server. It asks that server's other shards when the answer gives it a reason.

// sample selects one question for each server. It holds the servers that were asked, and for each whether further
// questions were left out.
type sample map[int]bool

// admits reports whether a question about shard k is the first for its server. All are if the decisions name no servers.
func (s sample) admits(c *core, k int) bool {
	if k >= len(c.led.Owners) {
		return true
	}
	_, asked := s[c.led.Owners[k]]
	s[c.led.Owners[k]] = asked
	return !asked
}

// expand returns, once, the shards on the server of shard k, if questions for that server were left out.
func (s sample) expand(c *core, k int) (shards []int) {
	owners := c.led.Owners
	if len(owners) != len(c.ranges) || !s[owners[k]] {
		return nil
	}
	delete(s, owners[k])
	for other, owner := range owners {
		if owner == owners[k] {
			shards = append(shards, other)
		}
	}
	return shards
}

// probeDownload probes for the missing chunks of d if they are overdue. h is the header of its pulls. Only the training
// parameters are sampled, because only they wait for other workers.
func (s *Session) probeDownload(d *download, h wire.Header, longest time.Duration) {
	asked, all := sample{}, h.Point != optim.Train || h.Role == role.Residual
	overdue := d.overdue(s.ranges, s.now, longest, func(shard, chunk int, probe uint8) {
		if all || asked.admits(s.core, shard) {
			s.pull(h, shard, chunk, probe)
		}
	})
	if overdue {
		d.noteProbes(asked)
		s.stats.Repairs++
	}
}

// probeRestOfServer probes for the other missing chunks of v on a server, after the reply m has shown one to be lost.
func (p *pulls) probeRestOfServer(v *version, m *wire.Message) {
	h := p.pullHeader(v)
	for _, k := range v.probed.expand(p.core, int(m.Shard)) {
		v.eachAwaited(p.ranges[k], func(chunk int) { p.pull(h, k, chunk, protocol.AskedFor) })
	}
}

// pushProbes remembers which shards have answered that they lack nothing of a contribution.
type pushProbes struct {
	complete map[int]bool // by shard
	known    uint64       // the number of decisions at that time; a later one may make shards drop chunks
	turn     int
}

// forget makes the next probe go to all shards.
func (pp *pushProbes) forget() { pp.complete = nil }

// noteAnswer records that a shard has answered the latest probe. Any progress in that answer calls forget afterwards.
func (pp *pushProbes) noteAnswer(shard int) {
	if pp.complete != nil {
		pp.complete[shard] = true
	}
}

// choose returns which of the given shards to probe: all that have not answered, and of the others one for each server,
// in turn.
func (pp *pushProbes) choose(c *core, shards []int) (chosen []int) {
	if pp.complete == nil || pp.known != c.led.N || len(c.led.Owners) != len(c.ranges) {
		*pp = pushProbes{complete: map[int]bool{}, known: c.led.N}
		return shards
	}
	byServer := make([][]int, len(c.led.Servers))
	for _, k := range shards {
		if owner := c.led.Owners[k]; pp.complete[k] {
			byServer[owner] = append(byServer[owner], k)
		} else {
			chosen = append(chosen, k)
		}
	}
	for _, complete := range byServer {
		if len(complete) > 0 {
			chosen = append(chosen, complete[pp.turn%len(complete)])
		}
	}
	pp.turn++
	return chosen
}

// noteWaiting handles a shard's answer that a chunk waits for other ranks, which may be its answer to a probe of a push.
func (p *pushes) noteWaiting(m *wire.Message) {
	for _, c := range p.flight.all {
		if c.Step == m.Step && m.Tail[c.Rank/8]&(1<<(c.Rank%8)) == 0 {
			c.probes.noteAnswer(int(m.Shard))
		}
	}
}

// With more ranks, looking at their timers after each message costs more than the ticks that it saves.
const fewRanks = 64

// hasNoTimerWithin reports whether the session will certainly repeat no request within d, as while the application
// computes. The driver may then tick less often.
func (s *Session) hasNoTimerWithin(d time.Duration) bool {
	if s.inc == 0 || s.led.Behind() || s.learner != nil || s.plan.Clients > 0 || s.plan.Network != nil || s.lookups.current != nil || s.ranks.isReceiving() {
		return false
	}
	if len(s.ranks.served) > fewRanks {
		return false
	}
	for _, r := range s.ranks.served {
		if !r.known {
			return false
		}
	}
	for _, c := range s.pushes.flight.all {
		if c.again > 0 || c.since+c.wait < s.now+d {
			return false
		}
	}
	for x := range s.downloads {
		if x.since+x.wait < s.now+d {
			return false
		}
	}
	return true
}

package client

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/layout"
	"tributary/measure"
)

// advance sends whatever can be sent now.
func (s *Session) advance() {
	if s.err != nil {
		return
	}
	s.lookups.askForRows() // also after the job has ended
	if s.inc == 0 {
		s.joining.join()
		return
	}
	if s.led.Timeline == 0 || s.led.Halted {
		return
	}
	if s.learner != nil {
		s.learner.advance()
		return
	}
	s.nodes.updateExchange()
	s.pushes.dropDone()
	s.ranks.askWhere()
	s.pushes.pushChunks()
	if !s.async() {
		s.pulls.wantVersions()
	} else if s.hasIdleRank() {
		s.pulls.wantLatest()
	}
	s.pullChunks()
}

// hasIdleRank reports whether a rank is due and has no contribution in flight.
func (s *Session) hasIdleRank() bool {
	for _, r := range s.ranks.served {
		if s.ranks.isDue(r) && !s.pushes.flying(r.rank) {
			return true
		}
	}
	return false
}

// pushChunks sends unsent chunks in ascending order, alternating between contributions, as far as the flow-control
// windows allow. Windows are per rank, step and shard: a chunk is applied only when all ranks have pushed it, in step
// order, so one rank or step must never block another.
func (p *pushes) pushChunks() {
	sending := p.flight.unsent()
	if len(sending) == 0 {
		return
	}
	for _, c := range sending {
		c.windows.beginPass()
	}
	for k := range p.ranges {
		for again := true; again; {
			again = false
			for _, c := range sending {
				if p.hasRoom(c, k) && p.mayPushMore(c) && p.led.Admitted(c.Rank, p.plan.Tickets) && p.pushNext(c, k) {
					again = true
				}
			}
		}
		for _, c := range sending {
			p.claimWindow(c, k)
		}
	}
}

// hasUnsent reports whether a chunk of c has yet to be sent.
func (c *contribution) hasUnsent() bool {
	for c.sentBelow < len(c.state) && c.state[c.sentBelow] != unsent {
		c.sentBelow++
	}
	return c.sentBelow < len(c.state)
}

// pushNext sends the lowest unsent chunk of c to shard k, and reports whether there was one.
func (p *pushes) pushNext(c *contribution, k int) bool {
	for c.next[k] < p.ranges[k].Hi && c.state[c.next[k]] != unsent {
		c.next[k]++
	}
	ci := c.next[k]
	if ci >= p.ranges[k].Hi || !p.maySend(c, ci) || c.awaitsTask(ci) {
		return false
	}
	b, in, pending := p.bundleOf(c)
	if pending || b != nil && !p.maySendInBundle(b, c, ci) {
		return false
	}
	p.shrinkScope(c, in)
	if !p.prepare(c, b, k, ci) {
		return false
	}
	c.next[k]++
	c.state[ci] = inFlight
	c.sent[ci] = p.seq
	c.out[k]++
	c.probes.forget()
	p.sendChunk(c, b, k, ci)
	return true
}

// sendChunk sends chunk ci of c to shard k, in all roles. b is nil unless c is pushed as a part of that bundle.
func (p *pushes) sendChunk(c *contribution, b bundle, k, ci int) {
	r := p.plan.Layout.Chunk(ci)
	for i, ro := range c.roles {
		h := p.header(wire.Push)
		h.Phase = uint8(p.plan.Phase(c.Step))
		h.Rank, h.Step, h.Pulled = uint32(c.Rank), c.Step, c.Version
		h.Role, h.Chunk, h.Chunks = ro, uint32(ci), uint32(p.plan.Layout.Chunks())
		h.Loss, h.Examples, h.LocalSteps, h.Resets = c.Loss, c.Examples, c.LocalSteps, c.resets
		h.Rates, h.Unused = c.encodeRates(), wire.Bitmap(c.Unused)
		wire.PreviewRequest{Wanted: p.wantsPreviews(k) && !p.pulls.unrounded}.Put(&h)
		if ci == 0 && p.plan.HasRegisteredClients() {
			h.Text = measure.Answer{Metrics: c.Metrics, Lists: c.Lists, RowShapes: c.RowShapes}.Text()
		}
		if c.claims.chunks != nil {
			p.sendClaim(c, k, h)
			continue
		}
		if c.Null && ro != role.Residual {
			h.Encoding, h.Examples = wire.Null, 0
			p.toShard(k, h, nil)
			continue
		}
		h.Encoding, h.Count = wire.F32, uint32(r.Len())
		var payload []byte
		switch {
		case ro == role.Embeddings:
			h.Encoding, h.Count, payload = wire.Tables, 0, c.rows[ci]
		case p.plan.RankEncoding() != wire.F32 && ro != role.Residual:
			encoded := p.encoder.encoded(c, i, ci)
			if payload = encoded.bytes; payload == nil {
				return
			}
			h.Encoding, h.CRC, h.Source = p.plan.Push, encoded.checksum, encoded.source
		case b != nil && c.scope != singleRank:
			payload = p.bundlePayload(b, c, i, &h)
		case c.Runs != nil:
			var n int
			payload, n = wire.AppendRuns(nil, runsIn(c.Runs, r), c.chunkValues(p.plan, i, ci))
			h.Encoding, h.Count = wire.Rows, uint32(n)
		case p.narrows(c, k, ci):
			payload = p.narrowPayload(c, i, &h)
		default:
			payload = p.widePayload(c, i, ci)
			h.CRC = c.found(i, ci).checksum
		}
		if !p.cfg.Unsummed && h.CRC == 0 {
			h.CRC = wire.Checksum(payload)
		}
		p.toShard(k, h, payload)
	}
}

// runsIn returns the parts of runs that lie within chunk, relative to the chunk's start.
func runsIn(runs []layout.Range, chunk layout.Range) []wire.Run {
	i, _ := slices.BinarySearchFunc(runs, chunk.Lo, func(r layout.Range, lo int) int { return r.Hi - lo - 1 })
	var in []wire.Run
	for ; i < len(runs) && runs[i].Lo < chunk.Hi; i++ {
		in = append(in, wire.Run{Lo: max(runs[i].Lo, chunk.Lo) - chunk.Lo, Hi: min(runs[i].Hi, chunk.Hi) - chunk.Lo})
	}
	return in
}

// slowest is the longest delay before a first probe, as a multiple of the configured retry interval.
const slowest = 64

// retryDelay returns how long the worker waits without progress before it probes the shards. The delay grows with the
// step duration, because replies may depend on other workers.
func (p *pulls) retryDelay() time.Duration {
	return min(max(p.cfg.Retry, 2*p.pace), slowest*p.cfg.Retry)
}

// repair probes the shards for overdue downloads and pushes. The delay between probes doubles, up to maxBackoff times
// the retry interval.
func (s *Session) repair() {
	if s.err != nil || s.inc == 0 || s.led.Timeline == 0 || s.led.Halted {
		return
	}
	longest := max(maxBackoff*s.cfg.Retry, s.pulls.retryDelay())
	for d, h := range s.downloads {
		s.probeDownload(d, h, longest)
	}
	s.pushes.repair(longest)
}

// repair probes the shards for overdue contributions. The delay between probes doubles, up to longest.
func (p *pushes) repair(longest time.Duration) {
	for _, c := range p.flight.all {
		if c.again > 0 && p.now >= c.again {
			c.again = -1
			c.since, c.wait = p.now-p.cfg.Retry, p.cfg.Retry
		}
		if p.now-c.since >= c.wait {
			c.since, c.wait = p.now, min(2*c.wait, longest)
			p.probe(c)
		}
	}
}

// probe asks the shards that have unapplied chunks of c which of them they hold.
func (p *pushes) probe(c *contribution) {
	p.stats.Repairs++
	p.seq++
	var unapplied []int
	for k, rg := range p.ranges {
		if c.isUnappliedIn(rg) {
			unapplied = append(unapplied, k)
		}
	}
	for _, k := range c.probes.choose(p.core, unapplied) {
		h := p.header(wire.AskPush)
		h.Rank, h.Step, h.Seq = uint32(c.Rank), c.Step, p.seq
		if !p.plan.Streaming {
			wire.SentChunks{Count: uint32(c.next[k] - p.ranges[k].Lo)}.Put(&h)
		}
		p.toShard(k, h, nil)
	}
}

// probeUncounted asks about the contributions whose step has committed, with or without them, now that the given
// version is complete.
func (p *pushes) probeUncounted(version uint64) {
	for _, c := range p.flight.all {
		if p.plan.Shrink && !p.async() && c.Step < version && !c.counted {
			p.probe(c)
		}
	}
}

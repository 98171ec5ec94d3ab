package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// In the second phase of the rule external, every worker has computed the new parameters and the optimizer's state. So a
// worker sends other machines only a checksum of each chunk (a claim), unless a shard asks for the values. The shards of
// its own machine get the values, and its copies of the other ranks' shares of the state (docs/internals/protocol.md, "Claims").

// claims is the part of a contribution that stands for [Contribution.Result] and [Contribution.Shares].
type claims struct {
	chunks []chunkClaim // nil if the contribution has no result
	shares []pieces.Value
}

type chunkClaim struct {
	sum    wire.Sum // 0 until the chunk's task has run
	finite bool
	wanted bool // The chunk is sent with its values, wherever its shard is.
}

// takesClaims reports whether pushes to a step may be claims. A job that commits by decision has none, because its
// shards drop the pushes of a lost worker, on which the claim of rank 0 may rely.
func (c *core) takesClaims(step uint64) bool {
	return c.plan.Rule.External && c.plan.Phase(step) > 0 && c.plan.Streaming
}

// isNear reports whether a shard's server is on this machine.
func (c *core) isNear(shard int) bool {
	_, local := relays{c}.reach(shard)
	return local
}

func (c *core) hasRemoteShard() bool {
	for k := range c.ranges {
		if !c.isNear(k) {
			return true
		}
	}
	return false
}

// requestCopies sets w.Result and w.Shares. The shares that this machine keeps for other workers are divided among the
// session's ranks, so that the processes of a shared worker write them in parallel. A worker whose shards are all on its
// own machine is spared the copies.
func (rs *rankSet) requestCopies(w *Work) {
	if !rs.takesClaims(w.Step) || !rs.hasRemoteShard() {
		return
	}
	served, turn := rs.sorted(), 0
	w.Result = w.Ranks[0] == served[0].rank
	for rank := range rs.plan.Ranks {
		if rs.served[rank] != nil || !rs.isNear(rs.keeper(rank)) {
			continue
		}
		if slices.Contains(w.Ranks, served[turn%len(served)].rank) {
			w.Shares = append(w.Shares, rank)
		}
		turn++
	}
}

// beginClaims prepares the claims of the new contribution c.
func (p *pushes) beginClaims(c *contribution) {
	if !p.takesClaims(c.Step) {
		return
	}
	for _, share := range c.Shares {
		c.claims.shares = append(c.claims.shares, pieces.NewValue(share))
	}
	if c.Result && len(c.Grad) == p.plan.Layout.P && c.Null == (c.Rank > 0) {
		c.claims.chunks = make([]chunkClaim, len(c.state))
		c.scope = singleRank
		p.pulls.expectAnswers(c.Step + 1)
	}
	if c.Null || c.claims.chunks != nil {
		c.windows = serverWindows{} // No download has to run beside this upload.
	}
}

// sendClaim completes the push h of a contribution with a result, and sends it to shard k. Values that are not finite
// must halt the job if they are those of rank 0, and must not if they are a copy.
func (p *pushes) sendClaim(c *contribution, k int, h wire.Header) {
	claim, values := &c.claims.chunks[h.Chunk], c.chunkBytes(p.plan, 0, int(h.Chunk))
	near := p.isNear(k)
	wire.Claim{Sum: claim.sum, Near: near}.Put(&h)
	hasValues := near || claim.wanted
	if !claim.finite {
		hasValues = !c.Null
	}
	switch {
	case c.Null:
		h.Encoding, h.Examples = wire.Null, 0
	case hasValues:
		h.Encoding = wire.F32
	default:
		h.Encoding = wire.Claimed
	}
	if !hasValues {
		p.toShard(k, h, nil)
		return
	}
	h.Count, h.CRC = uint32(len(values)/4), claim.sum.CRC()
	p.toShard(k, h, values)
}

// addValues makes every further push of a chunk carry its values.
func (x *claims) addValues(chunk int) {
	if x.chunks != nil {
		x.chunks[chunk].wanted = true
	}
}

// handleAskValues sends the values of a chunk that a shard lacks.
func (p *pushes) handleAskValues(m *wire.Message) {
	for _, c := range p.flight.of(int(m.Rank)) {
		if c.isNamedBy(m) && c.claims.chunks != nil && p.owns(m.Shard, int(m.Chunk)) {
			p.requeue(c, int(m.Chunk))
		}
	}
}

// handleMatched handles a shard's notice that a version of a chunk has a certain checksum. The session copies its own
// values if they have that checksum, and otherwise pulls the chunk.
func (s *Session) handleMatched(m *wire.Message) {
	ci := int(m.Chunk)
	if !s.owns(m.Shard, ci) {
		return
	}
	own := s.pushes.resultWith(m.Step, ci, wire.MatchedSumOf(&m.Header))
	s.pushes.markIncluded(m, ci)
	s.noteIfComplete(s.pulls.storeOwn(m, own))
}

// resultWith returns the values that this worker has computed for version v of chunk ci if they have the given checksum,
// and otherwise nil.
func (p *pushes) resultWith(v uint64, ci int, sum wire.Sum) []byte {
	for _, c := range p.flight.all {
		if c.Step+1 == v && c.claims.chunks != nil && sum != 0 && c.claims.chunks[ci].sum == sum {
			return c.chunkBytes(p.plan, 0, ci)
		}
	}
	return nil
}

// storeOwn stores the worker's own values as the chunk that the Matched m names, and returns that chunk's version. If it
// cannot, it schedules the chunk to be pulled, and returns nil.
func (p *pulls) storeOwn(m *wire.Message, values []byte) *version {
	ci, v := int(m.Chunk), p.buffer(m)
	if v == nil || v.got[ci] {
		return nil
	}
	own := wire.Message{Header: wire.Header{Chunk: m.Chunk, Encoding: wire.F32}, Tail: values}
	if values == nil || !p.fill(v, &own) {
		v.lost(ci)
		return nil
	}
	p.stats.Matched++
	p.countChunk(v, ci)
	return v
}

// expectAnswers records that the shards will answer claims with version n, which therefore needs no pulls.
func (p *pulls) expectAnswers(n uint64) {
	p.claimed = n
	if v := &p.vers[n%uint64(len(p.vers))]; v.used && v.v == n {
		v.broadcast = true
	}
}

// expectNoAnswers makes the session pull the version that c has claimed, because some shard will not answer the claim.
func (p *pulls) expectNoAnswers(c *contribution) {
	if c.claims.chunks != nil && p.claimed == c.Step+1 {
		p.claimed = 0
	}
}

// arrivesUnasked reports whether the shards send version n without a pull, if they have not made it yet.
func (p *pulls) arrivesUnasked(n uint64) bool { return p.plan.Broadcast || n > 0 && n == p.claimed }

// answerFromShares returns the reply to a request for a piece of another rank's state before the given step. ok is false
// if no contribution has a copy with the requested checksum.
func (p *pushes) answerFromShares(step uint64, q pieces.Request) (_ pieces.Reply, ok bool) {
	for _, c := range p.flight.all {
		for _, share := range c.claims.shares {
			if reply, ok := share.Answer(q); ok && c.Step+1 == step {
				return reply, true
			}
		}
	}
	return pieces.Reply{}, false
}

package shard

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/shard/internal/model"
)

// In the second phase of the rule external, every worker has computed the new parameters, and those of rank 0 count. So
// rank 0 need only push their checksum (a claim), and any rank can attach a copy with that checksum to its null push. A
// worker on the shard's machine does so unasked. Without one, the shard asks the ranks in turn. The copy then becomes the
// payload of rank 0's push, and the step commits as if rank 0 had sent it (docs/internals/protocol.md, "Claims").

// claims completes the claims of rank 0 with copies, and answers the claims of all workers.
type claims struct {
	*core
	in      *staging
	model   *model.Model
	readers *readers
}

// chunkClaims holds the claims to the step that one chunk stages.
type chunkClaims struct {
	by    []claimant // at most one for each rank, in rank order
	asked claimant   // the claimant that must send the values, while rank 0's claim has none
	asks  bool       // asked is set
}

// claimant is a worker's latest claim under one rank.
type claimant struct {
	wire.Claim
	rank   int
	member ledger.Member
	view   uint64 // the rank assignment that the worker knew
}

// isResultStep reports whether step t is the second phase of the rule external.
func (c *core) isResultStep(t uint64) bool { return c.spec.External && t%c.phases != 0 }

// isBareClaim reports whether the push m has a claim in place of its rank's values.
func isBareClaim(m *wire.Message) bool {
	return m.Encoding == wire.Claimed || m.Encoding == wire.Null && wire.ClaimOf(&m.Header).Sum != 0
}

// check validates a push for which [isBareClaim] is true, with the copy that it may carry.
func (c *claims) check(m *wire.Message) (wire.Code, string) {
	sum := wire.ClaimOf(&m.Header).Sum
	switch {
	case !c.isResultStep(m.Step) || c.traits.Named:
		return wire.ErrBadShape, "only the second phase of the rule external takes checksums, and only with recompute"
	case m.Encoding == wire.Claimed && (m.Rank > 0 || sum == 0 || len(m.Tail) > 0):
		return wire.ErrBadShape, "a claim must be that of rank 0, and have a checksum and no values"
	case m.Encoding == wire.Null && (m.Rank == 0 || m.Examples != 0):
		return wire.ErrBadShape, "a copy must be that of another rank than 0, and have no weight"
	case len(m.Tail) == 0:
		return wire.OK, ""
	}
	if code, text := c.in.checkValues(m, wire.F32); code != wire.OK {
		return code, text
	}
	if m.CRC != sum.CRC() { // The worker's memory has changed since it computed the claim.
		return wire.ErrBadCRC, ""
	}
	return wire.OK, ""
}

// take records the claim of the valid push m to chunk ci. It returns the message to stage in place of m, which lacks the
// copy if rank 0's claim has taken that.
func (c *claims) take(m *wire.Message, ci int) *wire.Message {
	x := claimant{wire.ClaimOf(&m.Header), int(m.Rank), senderOf(m), m.View}
	if x.Sum == 0 || !c.isResultStep(m.Step) {
		return m
	}
	by := &c.in.claims[ci].by
	i, found := slices.BinarySearchFunc(*by, x.rank, func(y claimant, rank int) int { return y.rank - rank })
	if found {
		(*by)[i] = x
	} else {
		*by = slices.Insert(*by, i, x)
	}
	return c.in.completeClaim(ci, m)
}

// staged returns rank's push to step t of chunk ci in a job with one role, or nil.
func (g *staging) staged(ci int, t uint64, rank int) *entry {
	if e := g.at(ci, t, rank, 0); e.msg != nil && e.step == t {
		return e
	}
	return nil
}

// openClaim returns rank 0's push to step t of chunk ci if it is a claim without values, and otherwise nil.
func (g *staging) openClaim(ci int, t uint64) *entry {
	if e := g.staged(ci, t, 0); e != nil && e.msg.Encoding == wire.Claimed {
		return e
	}
	return nil
}

// completeClaim moves the copy in the push m to rank 0's open claim, if they have the same checksum. It returns what is
// left of m.
func (g *staging) completeClaim(ci int, m *wire.Message) *wire.Message {
	e := g.openClaim(ci, m.Step)
	if e == nil || m.Encoding != wire.Null || len(m.Tail) == 0 {
		return m
	}
	if wire.ClaimOf(&m.Header).Sum != wire.ClaimOf(&e.msg.Header).Sum {
		return m
	}
	h := e.msg.Header
	h.Encoding, h.Count, h.CRC = wire.F32, m.Count, m.CRC
	e.msg.Release()
	e.msg = wire.NewMessage(h, m.Tail, m.Release)
	g.view(e)
	return wire.NewMessage(m.Header, nil, nil)
}

// allPushed reports whether every rank has a push staged for step t of chunk ci.
func (g *staging) allPushed(ci int, t uint64) bool {
	for rank := range g.cfg.Ranks {
		if g.staged(ci, t, rank) == nil {
			return false
		}
	}
	return true
}

// awaits reports whether step t of chunk ci waits for a push of rank. An open claim waits first for the ranks that have
// not pushed, and then for the rank that was asked. So a lost request needs no timer: that rank's next probe finds the
// chunk missing, and its repeated push carries the values.
func (g *staging) awaits(ci int, t uint64, rank int) bool {
	if g.openClaim(ci, t) == nil {
		return !g.has(ci, t, rank)
	}
	x := &g.claims[ci]
	return g.staged(ci, t, rank) == nil || x.asks && x.asked.rank == rank
}

// isCurrent reports whether x's worker has served its rank ever since the claim, and thus still holds the values.
func (c *core) isCurrent(x claimant) bool {
	member, served := c.led.Member(x.rank)
	return served && member == x.member && x.view >= c.led.Since[x.rank]
}

// pursue completes the open claim of chunk ci with a staged copy, if there is one. Otherwise it asks for the values once
// all ranks have pushed.
func (c *claims) pursue(ci int) {
	t := c.closer.Version(ci)
	for rank := 1; rank < c.cfg.Ranks && c.in.openClaim(ci, t) != nil; rank++ {
		if e := c.in.staged(ci, t, rank); e != nil {
			e.msg = c.in.completeClaim(ci, e.msg)
		}
	}
	if e := c.in.openClaim(ci, t); e != nil && c.in.allPushed(ci, t) {
		c.ask(ci, t, c.holderOf(ci, wire.ClaimOf(&e.msg.Header).Sum))
	}
}

// pursueAll asks for the values of all open claims whose holders have changed.
func (c *claims) pursueAll() {
	for ci := 0; c.spec.External && c.active() && ci < c.cfg.Chunks.Len(); ci++ {
		c.pursue(ci)
	}
}

// holderOf returns the claimant whose turn it is to send the values of chunk ci with the given checksum. If none holds
// them, rank 0 has moved. The result is then rank 0 without a worker, because the rank's successor repeats the phase.
func (c *claims) holderOf(ci int, sum wire.Sum) claimant {
	var holders []claimant
	for _, x := range c.in.claims[ci].by {
		if x.Sum == sum && c.isCurrent(x) {
			holders = append(holders, x)
		}
	}
	if len(holders) == 0 {
		return claimant{}
	}
	return holders[(c.cfg.Chunks.Lo+ci)%len(holders)]
}

// ask requests the values of step t of chunk ci from holder, unless it has done so.
func (c *claims) ask(ci int, t uint64, holder claimant) {
	x := &c.in.claims[ci]
	if x.asks && x.asked == holder {
		return
	}
	x.asked = holder
	x.asks = true
	if holder.member.Worker != "" {
		h := c.header(wire.AskValues)
		h.Rank, h.Step, h.Chunk = uint32(holder.rank), t, uint32(c.cfg.Chunks.Lo+ci)
		c.toWorker(holder.member.Worker, h, nil)
	}
}

// answer gives the newest version of chunk ci to the workers that have claimed it, and returns them. A worker with the
// right checksum gets only a notice, unless it can map the shard's memory. The answers must precede the
// acknowledgements, after which a worker may drop its own values.
func (c *claims) answer(ci int) (answered []string) {
	if !c.spec.External {
		return nil
	}
	v, stored := c.closer.Version(ci), wire.Sum(0)
	for _, x := range c.in.claims[ci].by {
		if !c.isCurrent(x) || slices.Contains(answered, x.member.Worker) {
			continue
		}
		answered = append(answered, x.member.Worker)
		if stored == 0 && !x.Near { // It can differ from rank 0's claim, because the step leaves some buffers alone.
			stored, _ = wire.SumOf(wire.Bytes32(c.model.Params(ci, v)))
		}
		if x.Near || x.Sum != stored {
			c.readers.handOut(ci, parked{worker: x.member.Worker, version: v, works: true})
			continue
		}
		h := c.header(wire.Matched)
		h.Step, h.Chunk = v, uint32(c.cfg.Chunks.Lo+ci)
		stored.Put(&h)
		c.toWorker(x.member.Worker, h, nil)
	}
	c.in.claims[ci] = chunkClaims{by: c.in.claims[ci].by[:0]}
	return answered
}

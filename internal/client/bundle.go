package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/layout"
)

// In a job with bundles, a worker that computes a step of all ranks of a bundle sends their mean in place of their
// values. Every rank keeps its own contribution, with its headers, acknowledgements and retries. The choice is made for
// each chunk as it is sent, so the remaining ranks continue separately when one moves to another worker. If bundles
// have parts, the ranks of a whole part still share a mean then.

// bundle holds the contributions of one bundle, or of a part of it, to one step, in rank order and without null ones.
type bundle []*contribution

// carrier returns the contribution whose pushes carry the mean. Applications compute it last, so the mean can be sent
// during its backward pass.
func (b bundle) carrier() *contribution { return b[len(b)-1] }

// scope says which ranks share a payload. A contribution's scope only shrinks.
type scope uint8

const (
	wholeBundle scope = iota
	onePart
	singleRank
)

// bundleOf returns the contributions that are pushed as one mean with c, and their scope. The bundle is nil if c is
// pushed separately. pending is true, and the bundle nil, if the application has yet to compute some of them.
func (p *pushes) bundleOf(c *contribution) (b bundle, in scope, pending bool) {
	mustStayExact := p.plan.Native.Pushes && p.plan.Rule.External && p.plan.Phase(c.Step) > 0
	if p.plan.Bundle <= 1 || c.Null || c.scope == singleRank || mustStayExact {
		return nil, singleRank, false
	}
	if b, pending = p.gather(p.plan.BundleOf(c.Rank), c.Step, wholeBundle); b != nil || pending {
		return b, wholeBundle, pending
	}
	if part := p.plan.PartOf(c.Rank); p.plan.BundleParts > 1 && part.Len() > 1 {
		if b, pending = p.gather(part, c.Step, onePart); b != nil || pending {
			return b, onePart, pending
		}
	}
	return nil, singleRank, false
}

// gather returns the contributions of the given ranks to a step, or nil if they cannot share a mean in that scope.
// pending is as for [pushes.bundleOf].
func (p *pushes) gather(ranks layout.Range, step uint64, in scope) (b bundle, pending bool) {
	b = make(bundle, ranks.Len())
	for i := range b {
		for _, x := range p.flight.of(ranks.Lo + i) {
			if x.Step == step {
				b[i] = x
			}
		}
	}
	for i, x := range b {
		switch r := p.ranks.served[ranks.Lo+i]; {
		case x == nil && r != nil && r.next <= step:
			pending = true
		case x == nil || x.scope > in:
			return nil, false
		}
	}
	if pending {
		return nil, true
	}
	return slices.DeleteFunc(b, func(x *contribution) bool { return x.Null }), false
}

// shrinkScope records that c is sent in the given scope, and forgets the means that it carries for a wider one.
func (p *pushes) shrinkScope(c *contribution, to scope) {
	if c.Null || to <= c.scope {
		return
	}
	c.scope = to
	if p.plan.Bundle > 1 {
		c.payloads = nil
		c.tasks = nil
		c.means = nil // A shard may still read the wider means.
	}
}

// maySendInBundle reports whether chunk ci of c, a member of b, can be sent. The mean needs the final values of all
// members. Headers follow the mean, because a shard reports a header without its mean as missing.
func (p *pushes) maySendInBundle(b bundle, c *contribution, ci int) bool {
	if c != b.carrier() {
		return b.carrier().state[ci] != unsent
	}
	return !slices.ContainsFunc(b, func(x *contribution) bool { return !p.maySend(x, ci) })
}

// bundlePayload returns the payload for c's i-th role in the push with header h, and completes the header. c is a
// member of b. If a value is not finite, the ranks are pushed separately, so that the shard names the right one.
func (p *pushes) bundlePayload(b bundle, c *contribution, i int, h *wire.Header) []byte {
	checksum, finite := c.screen(p.plan, i, int(h.Chunk))
	if finite && c != b.carrier() {
		h.Encoding, h.Count, h.Source = wire.InBundle, 0, checksum
		return nil
	}
	if finite {
		if mean := c.payload(i, int(h.Chunk)); mean.bytes != nil {
			h.Encoding, h.Source = c.scope.encoding(p.plan, int(h.Chunk)), checksum
			h.CRC = mean.checksum
			return mean.bytes
		}
	}
	p.shrinkScope(c, singleRank)
	return c.chunkBytes(p.plan, i, int(h.Chunk))
}

// resendMean schedules chunk ci of the mean of c's bundle to be sent again, after the reply to probe seq has reported
// c's chunk as missing. The carrier's own probe does not reveal a lost mean if the shard holds that rank's values from
// an earlier worker.
func (p *pushes) resendMean(c *contribution, ci int, seq uint64) {
	b, _, _ := p.bundleOf(c)
	if b != nil && b.carrier().state[ci] != unsent && b.carrier().sent[ci] < seq {
		p.resend(b.carrier(), ci)
	}
}

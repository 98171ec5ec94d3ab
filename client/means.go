package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/vec"
	"tributary/job/plan"
)

// A shared worker reads the gradients of a whole machine. Its driver therefore takes the means of chunks on other
// goroutines, shortly before the session sends them. The results only fill the caches of the contributions, so they
// are bitwise identical to the means that a session takes itself. Under the encoding native, every driver does so, and
// treats a single rank that it narrows like a bundle of one.

// meansAhead is the number of a shard's next chunks whose means are taken in advance.
const meansAhead = 4

// meanState says how far the driver is with the mean of a chunk.
type meanState uint8

const (
	meanUnasked meanState = iota
	meanAsked
	meanTaken
)

// meanTask takes the mean of one chunk of a bundle, in all roles.
type meanTask struct {
	plan    *plan.Worker
	members bundle // run reads only their ranks, weights and tensors, which never change
	scope   scope
	chunk   int

	payloads [][]byte   // by role: spare memory, and after run the mean, or nil if that is not finite
	screened []screened // by role and member
}

// screened is the checksum of a chunk of one rank's values. finite is false if one is not, or if that is not known.
type screened struct {
	checksum uint32
	finite   bool
}

// run does the task. Any goroutine may call it.
func (t *meanTask) run() {
	for i, spare := range t.payloads {
		t.payloads[i] = t.members.encodeMean(t.plan, t.scope, spare, i, t.chunk)
		for _, c := range t.members {
			checksum, finite := vec.Screen(0, c.chunkBytes(t.plan, i, t.chunk), false)
			t.screened = append(t.screened, screened{checksum, finite})
		}
	}
}

// chunkBytes returns the values of chunk ci of c's i-th role.
func (c *contribution) chunkBytes(p *plan.Worker, i, ci int) []byte {
	chunk := p.Layout.Chunk(ci)
	return wire.Bytes32(c.tensors[i][chunk.Lo:chunk.Hi])
}

// screen returns the checksum of chunk ci of c's i-th role, and whether its values are finite.
func (c *contribution) screen(p *plan.Worker, i, ci int) (checksum uint32, finite bool) {
	if at := i*len(c.state) + ci; c.screened != nil && c.screened[at].finite {
		return c.screened[at].checksum, true
	}
	return vec.Screen(0, c.chunkBytes(p, i, ci), false)
}

// encoding returns the encoding of a mean of chunk ci in this scope, which has several ranks.
func (s scope) encoding(p *plan.Worker, ci int) wire.Encoding {
	if s == onePart {
		return wire.PartMean
	}
	return p.MeanEncodingOf(ci)
}

// encodeMean returns the payload with the mean of chunk ci of the i-th role, or nil if that is not finite. For a single
// rank it returns the result of [narrow]. It reuses the memory of spare.
func (b bundle) encodeMean(p *plan.Worker, in scope, spare []byte, i, ci int) []byte {
	l, chunk := p.Layout, p.Layout.Chunk(ci)
	if in == singleRank {
		return narrow(spare, b[0].tensors[i][chunk.Lo:chunk.Hi])
	}
	size, values := wire.F32.Bytes(chunk.Len(), nil), in.encoding(p, ci).Values()
	mean := wire.ViewFloat32s(slices.Grow(spare, size)[:size])
	sum := b.newSum(p, in, i)
	for _, block := range l.Blocks(nil, ci) {
		out := mean[block.Lo-chunk.Lo : block.Hi-chunk.Lo]
		sum.take(&l.Tensors[block.Tensor], block.Lo, out)
		if in == wholeBundle && values == wire.F32 && p.Native.RoundsMean(block.Range) {
			vec.RoundToHalf(out)
		}
	}
	return packMean(mean, values)
}

// offloadMeans makes the session pass the means to start, which must run each task and then call finishMean.
func (p *pushes) offloadMeans(start func(*meanTask)) { p.startMean = start }

// requestMeans starts the means of b for shard k's chunks from ci on, and reports whether chunk ci can be sent.
func (p *pushes) requestMeans(b bundle, k, ci int) bool {
	if p.startMean == nil {
		return true
	}
	c := b.carrier()
	if c.means == nil {
		c.means = make([]meanState, len(c.state))
	}
	for next := ci; next < min(ci+meansAhead, p.ranges[k].Hi); next++ {
		if c.means[next] != meanUnasked || c.state[next] != unsent || !p.maySendInBundle(b, c, next) {
			continue
		}
		if c.scope == singleRank && !p.plan.PushesNarrow(next) {
			continue
		}
		t := &meanTask{plan: p.plan, members: b, scope: c.scope, chunk: next}
		for range c.roles {
			t.payloads = append(t.payloads, p.encoder.sparePayload())
		}
		c.means[next] = meanAsked
		p.startMean(t)
	}
	return c.means[ci] == meanTaken
}

// finishMean keeps the results of a task that has run. It drops them if a member was discarded meanwhile, because its
// application may have reused the memory.
func (p *pushes) finishMean(t *meanTask) {
	carrier := t.members.carrier()
	if carrier.scope != t.scope {
		return
	}
	if slices.ContainsFunc(t.members, func(c *contribution) bool { return !slices.Contains(p.flight, c) }) {
		carrier.means[t.chunk] = meanUnasked
		return
	}
	carrier.means[t.chunk] = meanTaken
	for i, payload := range t.payloads {
		*carrier.cachedMean(i, t.chunk) = payload
		for j, c := range t.members {
			if c.screened == nil {
				c.screened = make([]screened, len(c.roles)*len(c.state))
			}
			c.screened[i*len(c.state)+t.chunk] = t.screened[i*len(t.members)+j]
		}
	}
}

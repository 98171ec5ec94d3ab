package client

import (
	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/optim"
)

// taskKind is something that a chunk needs before it is pushed. Both methods are called for each role, in their order.
type taskKind interface {
	// reserve appends the memory for a role's payload to t, if the task makes one. It runs in the session.
	reserve(p *pushes, t *chunkTask, shard, role int)
	// run does the work for a role, on any goroutine.
	run(t *chunkTask, role int)
}

// taskFor returns what a chunk of c needs before it is sent to a shard, or nil. b is nil, or the bundle that c carries.
func (p *pushes) taskFor(c *contribution, b bundle, shard, chunk int) taskKind {
	switch e := p.plan.RankEncoding(); {
	case c.claims.chunks != nil:
		return claiming{}
	case c.Null || c.Runs != nil || e.Feedback() || e == wire.Masked || e == wire.Seeds:
		return nil
	case e != wire.F32:
		return compressing{}
	case b != nil:
		return averaging{}
	case c.Packed.IsPacked() && p.plan.PushesNarrow(chunk), p.isMixed(c, chunk):
		return unpacking{}
	case p.narrows(c, shard, chunk):
		return narrowing{}
	case p.startTask != nil && !p.buffers.holds(c.vector(optim.Grad)) && !p.isNear(shard): // A connection's writer screens only buffers.
		return screening{}
	}
	return nil
}

// withoutPayload is a part of the kinds that only read.
type withoutPayload struct{}

func (withoutPayload) reserve(*pushes, *chunkTask, int, int) {}

// withOwnPayload is a part of the kinds that write a payload to the session's own memory.
type withOwnPayload struct{}

func (withOwnPayload) reserve(p *pushes, t *chunkTask, _, _ int) {
	t.payloads = append(t.payloads, encodedChunk{bytes: p.encoder.sparePayload()})
}

// screening computes the checksum of values that are sent as they are.
type screening struct{ withoutPayload }

func (screening) run(t *chunkTask, role int) {
	checksum, finite := vec.Screen(0, t.members[0].chunkBytes(t.plan, role, t.chunk), false)
	t.screened = append(t.screened, []screened{{checksum, finite}})
}

// claiming computes the checksum of a claim.
type claiming struct{ withoutPayload }

func (claiming) run(t *chunkTask, _ int) {
	t.claim = new(chunkClaim)
	t.claim.sum, t.claim.finite = wire.SumOf(t.members.carrier().chunkBytes(t.plan, 0, t.chunk))
}

// compressing applies the job's encoding.
type compressing struct{ withOwnPayload }

func (compressing) run(t *chunkTask, role int) {
	t.payloads[role] = t.members.carrier().compress(t.plan, t.payloads[role].bytes, role, t.chunk)
}

// narrowing converts values to bfloat16, under the encoding native.
type narrowing struct{ withOwnPayload }

func (narrowing) run(t *chunkTask, role int) {
	screening{}.run(t, role)
	payload := narrow(t.payloads[role].bytes, t.members.carrier().chunkValues(t.plan, role, t.chunk))
	t.payloads[role] = encodedChunk{bytes: payload, checksum: wire.Checksum(payload)}
}

// unpacking prepares a narrow or mixed chunk of a single packed gradient.
type unpacking struct{}

func (unpacking) reserve(p *pushes, t *chunkTask, shard, role int) {
	if p.isMixed(t.members.carrier(), t.chunk) {
		withOwnPayload{}.reserve(p, t, shard, role)
		return
	}
	t.payloads = append(t.payloads, encodedChunk{}) // A narrow chunk is sent from where it lies.
}

func (unpacking) run(t *chunkTask, _ int) { t.unpack() }

// averaging computes the mean of a bundle, or of a part of it.
type averaging struct{}

func (averaging) reserve(p *pushes, t *chunkTask, shard, role int) {
	if !p.isNear(shard) {
		withOwnPayload{}.reserve(p, t, shard, role)
		return
	}
	x, place := p.sharedMean(t.members.carrier(), role, shard, t.chunk)
	x.writers++
	t.writes = append(t.writes, x)
	t.payloads = append(t.payloads, encodedChunk{bytes: place, shared: true})
}

func (averaging) run(t *chunkTask, role int) { t.average(role) }

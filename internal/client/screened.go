package client

import (
	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/job/plan"
)

// screened is the checksum of a chunk of one rank's values. finite is false if one is not, or if that is not known.
type screened struct {
	checksum uint32
	finite   bool
}

// add extends s, which begins as finite, by further values in float32 or bfloat16.
func (s *screened) add(values []byte, e wire.Encoding) {
	checksum, finite := vec.Screen(s.checksum, values, e == wire.BF16)
	*s = screened{checksum, s.finite && finite}
}

// chunkValues returns a chunk of one of c's roles. It allocates memory if the chunk has packed bfloat16 values.
func (c *contribution) chunkValues(p *plan.Worker, role, chunk int) []float32 {
	return c.tensors[role].Values(nil, p.Layout.Chunk(chunk))
}

// chunkBytes is like chunkValues, but returns the bytes.
func (c *contribution) chunkBytes(p *plan.Worker, role, chunk int) []byte {
	return wire.Bytes32(c.chunkValues(p, role, chunk))
}

// slot returns the place of a role's chunk in c.screened and c.payloads.
func (c *contribution) slot(role, chunk int) int { return role*len(c.state) + chunk }

// keepScreened records what a task has found in a chunk.
func (c *contribution) keepScreened(role, chunk int, found screened) {
	if c.screened == nil {
		c.screened = make([]screened, len(c.roles)*len(c.state))
	}
	c.screened[c.slot(role, chunk)] = found
}

// found returns what a task has found in a chunk, or the zero value.
func (c *contribution) found(role, chunk int) screened {
	if c.screened == nil {
		return screened{}
	}
	return c.screened[c.slot(role, chunk)]
}

// forgetScreened drops the checksums of a chunk's values. If an application has changed those too early, the shard
// would otherwise refuse every retry.
func (c *contribution) forgetScreened(chunk int) {
	if c.screened == nil {
		return
	}
	for role := range c.roles {
		c.screened[c.slot(role, chunk)] = screened{}
	}
}

// screen returns the checksum of a chunk, and whether its values are finite.
func (c *contribution) screen(p *plan.Worker, role, chunk int) (checksum uint32, finite bool) {
	if found := c.found(role, chunk); found.finite {
		return found.checksum, true
	}
	return vec.Screen(0, c.chunkBytes(p, role, chunk), false)
}

package faults

import (
	"math"
	"sync/atomic"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/layout"
	"tributary/optim"
	"tributary/shard"
)

// When all processes run on one host (Plan.Near), tensors are not copied. A shard reads a gradient from memory that the
// worker will reuse, and a worker reads parameters that the shard will overwrite (rule C3 of
// docs/internals/architecture.md). The simulated processes really share that memory, so writing too early or reading
// too late gives results that differ from the run without faults.

// memory maps the address of each chunk in shared memory to its tag, which tells readers what version the memory holds.
type memory map[*byte]*atomic.Uint64

// room allocates shared memory for a range of chunks.
func (w *world) room(chunks layout.Range) shard.Memory {
	lo := w.layout.Chunk(chunks.Lo).Lo
	m := shard.Memory{Data: make([]float32, w.layout.Chunk(chunks.Hi-1).Hi-lo), Tag: new(atomic.Uint64)}
	for c := chunks.Lo; c < chunks.Hi; c++ {
		w.memory[&wire.Bytes32(m.Data[w.layout.Chunk(c).Lo-lo:])[0]] = m.Tag
	}
	return m
}

// tag returns the version tag of the shared memory that holds the payload tail, if the receiver reads the payload
// there. It returns nil if the payload is copied into the message. stays is [shard.Out.Stays].
func (w *world) tag(h *wire.Header, tail []byte, stays bool) *atomic.Uint64 {
	if !w.plan.Near || len(tail) == 0 || !stays && h.Kind != wire.Push || !hasFloat32s(h) {
		return nil
	}
	return w.memory[&tail[0]]
}

// view simulates a worker's memory mapping of the servers' parameters.
type view struct {
	w     *world
	parts map[*float32][]byte // the shard's memory of each mapped chunk, by the chunk's address in the worker
}

// place copies a chunk of parameters to dst. If tail is shared memory, it usually also records dst as a mapping of
// tail, for worker.look, and then returns true.
func (v *view) place(dst []float32, tail []byte) (shown bool) {
	wire.CopyFloat32s(dst, tail)
	delete(v.parts, &dst[0])
	tag := v.w.memory[&tail[0]]
	if shown = tag != nil && v.w.chance(0.9) && tag.Load() != 0; shown { // The tags of workers' buffers stay 0.
		v.parts[&dst[0]] = tail
	}
	return shown
}

// look simulates reading params through a memory mapping: it copies each mapped chunk again from the shard's memory.
func (x *worker) look(params []float32) {
	for c := range x.w.layout.Chunks() {
		if params == nil {
			return
		}
		r := x.w.layout.Chunk(c)
		if tail := x.view.parts[&params[r.Lo]]; tail != nil {
			wire.CopyFloat32s(params[r.Lo:r.Hi], tail)
		}
	}
}

// buffer allocates shared memory for contributions.
func (w *world) buffer(int) client.Buffer {
	return client.Buffer{Data: w.room(layout.Range{Hi: w.layout.Chunks()}).Data, FD: -1}
}

// scribble fills the shared gradient buffers with garbage when a step begins, as a real program overwrites them long
// before it pushes. A shard that still reads the previous gradient from those buffers then gets a wrong result.
func (x *worker) scribble() {
	half := float32(1e30)
	if x.w.chance(0.5) {
		half = float32(math.NaN())
	}
	for _, rank := range x.todo.Ranks {
		for _, role := range x.todo.Roles {
			for i, b := 0, x.session.Buffer(rank, role); i < len(b.Data); i++ {
				b.Data[i] = half
			}
		}
	}
}

// lay moves a contribution into shared memory. It sometimes does nothing, to simulate programs that compute in their
// own memory. Such a contribution is copied to shared memory when it is sent.
func (x *worker) lay(c *client.Contribution) {
	if x.w.chance(0.3) {
		return
	}
	for _, role := range x.todo.Roles {
		from := c.Extra[role]
		if role == optim.Grad {
			from = c.Grad
		}
		if from == nil {
			continue
		}
		b := x.session.Buffer(c.Rank, role).Data
		copy(b, from)
		if role == optim.Grad {
			c.Grad = b
		} else {
			c.Extra[role] = b
		}
	}
}

// laid returns the payload to send for o. With Plan.Near, a float32 push that is not in shared memory is copied there.
func (x *worker) laid(o *client.Out) []byte {
	if !x.w.plan.Near || o.H.Kind != wire.Push || o.H.Encoding != wire.F32 || x.w.memory[&o.Tail[0]] != nil {
		return o.Tail
	}
	return x.session.Copy(&o.H, o.Tail)
}

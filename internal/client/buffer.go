package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/optim"
)

// Buffer has the fields of [tributary/client.Buffer], which explains them.
type Buffer struct {
	Data []float32
	FD   int
}

// Buffer returns memory for rank's tensor of the given role, such as its gradient, in the step that Take last returned.
// The caller owns the memory until Push or the next Take.
func (s *Session) Buffer(rank int, role optim.Role) Buffer {
	return s.pushes.buffers.hold(nil, nil, rank, role).Buffer
}

// Copy copies part, the chunk of a contribution that h identifies, into a session buffer and returns the copy.
func (s *Session) Copy(h *wire.Header, part []byte) []byte {
	x := s.pushes.buffers.find(nil, nil, pushed, int(h.Rank), h.Role, h.Step)
	at := s.plan.Layout.Chunk(int(h.Chunk)).Lo
	dst := wire.Bytes32(x.Data[at : at+len(part)/4])
	copy(dst, part)
	return dst
}

// buffers is a session's pool of contribution buffers. A pushed buffer is reused only after its step has committed on
// all shards, because shards may read it until then, even if the rank has moved (C3). After a rollback it is never
// reused: servers that have not seen the rollback may still read it.
type buffers struct {
	params int // the length of a tensor
	alloc  func(n int) Buffer
	drop   func(Buffer)
	all    []*buffer
}

type buffer struct {
	Buffer
	format *packed.Format // of the vector in Data
	use    use
	rank   int
	role   optim.Role
	step   uint64 // valid if the buffer was pushed
	// retired means that the buffer is dropped when it becomes free; see [buffers.retire].
	retired bool
	// owner is the only seat of a shared worker that gets the buffer, so that a late write harms no other seat.
	owner *seat
	// means is true if the buffer holds the means of a bundle for one shard. No application gets such a buffer.
	means   bool
	writers int // running tasks, which may outlast their step
}

type use uint8

const (
	free   use = iota
	held       // the application is writing it
	pushed     // the application pushed it, or it holds a copy of pushed data
	redone     // it was pushed, and the rank's step has since been recomputed
)

// vector returns the values in x.
func (x *buffer) vector() packed.Vector { return x.format.Over(x.Data) }

// hold returns the buffer of format f into which owner writes a rank's tensor, and retires its buffers of other formats.
func (b *buffers) hold(owner *seat, f *packed.Format, rank int, role optim.Role) *buffer {
	for _, x := range b.all {
		x.retired = x.retired || x.owner == owner && !x.means && x.format != f
	}
	return b.find(owner, f, held, rank, role, 0)
}

// find returns owner's buffer of format f in state u for the given rank, role and step. If there is none, it assigns a
// free or new one.
func (b *buffers) find(owner *seat, f *packed.Format, u use, rank int, role optim.Role, step uint64) *buffer {
	for _, x := range b.all {
		if x.isFor(owner, f) && x.use == u && x.rank == rank && x.role == role && x.step == step {
			return x
		}
	}
	i := slices.IndexFunc(b.all, func(x *buffer) bool { return x.isFor(owner, f) && x.use == free && x.rank == rank })
	if i < 0 {
		i = slices.IndexFunc(b.all, func(x *buffer) bool { return x.isFor(owner, f) && x.use == free })
	}
	if i < 0 {
		i = b.add(owner, f)
	}
	x := b.all[i]
	x.use, x.rank, x.role, x.step = u, rank, role, step
	return x
}

// add allocates a free buffer, and returns its index.
func (b *buffers) add(owner *seat, f *packed.Format) int {
	b.all = append(b.all, &buffer{Buffer: b.alloc(f.Words(b.params)), format: f, owner: owner})
	return len(b.all) - 1
}

// isFor reports whether x can hold a tensor of the given seat and format.
func (x *buffer) isFor(owner *seat, f *packed.Format) bool {
	return x.owner == owner && x.format == f && !x.means
}

// forModel returns a buffer of format f for the model of a job that has ended with the given number of saved steps.
// Shards may still read the gradients of later steps. If the job resumes, no gradient overwrites the model.
func (b *buffers) forModel(owner *seat, f *packed.Format, saved uint64) *buffer {
	i := slices.IndexFunc(b.all, func(x *buffer) bool {
		return x.isFor(owner, f) && (x.use == free || x.use == held || x.step < saved && !x.retired)
	})
	if i < 0 {
		i = b.add(owner, f)
	}
	x := b.all[i]
	x.use, x.retired = held, true
	return x
}

// forMeans returns a buffer of n values that no shard is reading, and reserves it as if rank had pushed it to the step.
func (b *buffers) forMeans(n, rank int, step uint64) *buffer {
	i := slices.IndexFunc(b.all, func(x *buffer) bool { return x.means && x.use == free && x.writers == 0 && len(x.Data) == n })
	if i < 0 {
		i, b.all = len(b.all), append(b.all, &buffer{Buffer: b.alloc(n), means: true})
	}
	x := b.all[i]
	x.use, x.rank, x.step = pushed, rank, step
	return x
}

// holds reports whether tensor is the memory of a buffer.
func (b *buffers) holds(tensor packed.Vector) bool {
	return slices.ContainsFunc(b.all, func(x *buffer) bool { return tensor.SameMemory(x.vector()) })
}

// push marks the buffers that hold c's tensors as pushed. Buffers pushed earlier for the same rank and step stay
// reserved, because shards may still read them.
func (b *buffers) push(c *Contribution) {
	for _, x := range b.all {
		if x.use == pushed && x.rank == c.Rank && x.step == c.Step {
			x.use = redone
		}
	}
	for _, x := range b.all {
		if x.use == held && x.rank == c.Rank && c.vector(x.role).SameMemory(x.vector()) {
			x.use, x.step = pushed, c.Step
		}
	}
}

// move reassigns rank's pushed buffers from step from to the later step to.
func (b *buffers) move(rank int, from, to uint64) {
	for _, x := range b.all {
		if x.use == pushed && x.rank == rank && x.step == from {
			x.step = to
		}
	}
}

// reclaim frees the buffers that are no longer needed now that the application has taken w: those that it held, and
// those of committed steps. Steps before w.Version have committed; in an asynchronous job, so have the earlier steps of
// w's ranks. Buffers of contributions in flight are kept, because the encoder may still read them.
func (b *buffers) reclaim(by *seat, w *Work, async bool, flight *flight) {
	for _, x := range b.all {
		if x.owner != nil && x.owner != by {
			continue
		}
		if x.owner != nil && x.use == free && !slices.Contains(w.Ranks, x.rank) {
			x.retired = true // The seat has stood in for another one, and has not needed the buffer since.
		}
		closed := x.step < w.Version
		if async {
			closed = x.step < w.Step && slices.Contains(w.Ranks, x.rank)
		}
		leaving := flight.find(x.rank, x.step) != nil
		if x.use == held || x.use != free && closed && !leaving {
			x.use, x.step = free, 0
		}
	}
	b.remove(func(x *buffer) bool { return x.use == free && x.retired })
}

// disown drops the buffers of a seat that has left, and the buffers of means, as soon as nothing reads them any more.
func (b *buffers) disown(owner *seat) {
	b.remove(func(x *buffer) bool { return x.owner == owner && (x.use == free || x.use == held) })
	for _, x := range b.all {
		x.retired = x.retired || x.means
		if x.owner == owner {
			x.owner = nil
			x.retired = true
			x.use = redone // so that Copy does not write to it
		}
	}
}

// abandon removes all pushed buffers from the pool, because servers may read them indefinitely after a rollback. It
// also removes the buffers of means, because the shards may have changed.
func (b *buffers) abandon() {
	b.remove(func(x *buffer) bool { return x.use == pushed || x.use == redone || x.means })
}

// remove drops the buffers that which selects.
func (b *buffers) remove(which func(*buffer) bool) {
	b.all = slices.DeleteFunc(b.all, func(x *buffer) bool {
		gone := which(x)
		if gone {
			b.drop(x.Buffer)
		}
		return gone
	})
}

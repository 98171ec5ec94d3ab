package training

import (
	"context"

	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/optim"
)

// Packing halves the memory that a script shares with its worker, and the copies to and from a GPU, without changing
// the result. The memory stays float32 in a job that does not push and pull bfloat16, could not have bundles, has
// on_bad: null, or needs more than one gradient for an update. It does so too in a script that uses fully_shard,
// tributary.join or a maximizing player. It becomes float32 for the rest of a process's run if a parameter or its
// gradient gets another type, or if the script passes gradients to the session itself. If one script of a shared worker
// needs float32, all get float32 parameters, and the others still pack their gradients.

// packedTensor says where a packed region has one tensor.
type packedTensor struct {
	At       int  `json:"at"` // in bytes
	BFloat16 bool `json:"bfloat16,omitempty"`
}

// packs reports whether the parent's vectors may be packed. The worker negates the gradients of a maximizing player.
func (q *OpenRequest) packs() bool { return q.Packed && len(q.Maximize) == 0 }

// choosePacking gives the parent packed vectors if it and the job allow them.
func (l *loop) choosePacking(ctx context.Context, q *OpenRequest) error {
	if !q.packs() {
		return l.worker.StopPacking(ctx) // Another script may have started the worker.
	}
	l.format = l.worker.Plan().Packing
	return nil
}

// describePacking returns the places of the job's tensors, or nil if the parent gets no packed region.
func (l *loop) describePacking() (places []packedTensor) {
	if l.format == nil {
		return nil
	}
	for _, t := range l.worker.Plan().Layout.Tensors {
		at, narrow := l.format.Locate(t.Offset)
		places = append(places, packedTensor{at, narrow})
	}
	return places
}

// needsFloat32 is the [attach.Guard] of an operation that computes with the vectors of the current work.
func (m *member) needsFloat32(op string) error {
	if m.format != nil || m.now.Packed.IsPacked() {
		return attach.ErrUsage.Errorf(`%q before "unpack"`, op)
	}
	return nil
}

// unpack gives the parent float32 vectors from now on, and returns the regions of the current work. The buffers keep
// their values. One that the worker has begun to send stays as it is.
func (l *loop) unpack(ctx context.Context, _ *attach.None) (_ *work, err error) {
	l.format = nil
	w := &work{Step: l.now.Step, Version: l.now.Version, Ranks: l.now.Ranks}
	if err := l.worker.StopPacking(ctx); err != nil || len(w.Ranks) == 0 {
		return w, err
	}
	for _, rank := range w.Ranks {
		if old := l.grads[rank]; old.values.IsPacked() && !old.isLeaving {
			if err := l.holdGradient(rank); err != nil {
				return nil, err
			}
			old.values.Read(l.grads[rank].values.Float32s(), 0)
		}
		w.Buffers = append(w.Buffers, l.grads[rank].region)
	}
	w.Params, err = l.mapWork()
	return w, err
}

// gradientBuffer is the memory for one rank's gradient in the current work.
type gradientBuffer struct {
	values    packed.Vector
	region    int
	isLeaving bool // The parent has pushed it, or a prefix of it.
}

// holdGradient gets the buffer for a rank's gradient, and has the parent map it once.
func (l *loop) holdGradient(rank int) error {
	x := l.steps.BufferIn(l.format, rank, optim.Grad)
	region, err := l.Conn.Memory.MapBuffer(x)
	l.grads[rank] = gradientBuffer{values: x.Vector, region: region}
	return err
}

// takeGradient returns a rank's gradient for a push or a prefix. It is empty unless the rank is in the current work.
func (l *loop) takeGradient(rank int) packed.Vector {
	b, ok := l.grads[rank]
	if ok {
		b.isLeaving = true
		l.grads[rank] = b
	}
	return b.values
}

// mapWork tells the parent to map the parameters of the current work, and returns their region. A parent that takes no
// packed vectors gets a copy of those that the worker had before it stopped packing.
func (m *member) mapWork() (int, error) {
	if x := m.now.Packed; x.IsPacked() && m.format != nil {
		return m.Conn.Memory.MapParams(m.worker, x)
	} else if x.IsPacked() {
		if _, err := m.widened.Grow(m.Conn.Memory, 4*x.Len()); err != nil {
			return 0, err
		}
		m.now.Params = wire.ViewFloat32s(m.widened.Bytes())[:x.Len()]
		m.now.Packed = packed.Vector{}
		x.Read(m.now.Params, 0)
	}
	if region := m.widened.Region(); region != 0 {
		return region, nil
	}
	return m.mapParams(m.now.Params)
}

// dropWidened frees the copy of an earlier work's parameters, and returns the regions for the parent to unmap.
func (m *member) dropWidened() (regions []int) {
	if region := m.widened.Region(); region != 0 {
		regions = append(regions, region)
	}
	m.widened.Close()
	return regions
}

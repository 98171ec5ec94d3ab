package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/shm"
	"tributary/optim"
)

// memory allocates a worker's tensors in shared memory, which servers and other processes on its host can map.
type memory struct {
	heap    bool          // use the Go heap, because shared memory would be on a disk and no process needs it
	mapped  bool          // another process maps the memory
	mu      sync.Mutex    // guards windows, which [Worker.Parts] reads on its caller's goroutine
	windows []*shm.Window // memory that receives parameter versions
	files   []*shm.File   // memory that holds contributions
	dropped []Buffer      // buffers that wait for [Worker.FreeBuffers]
	mayFree atomic.Bool   // dropped is not empty
}

func (m *memory) version(n int) []float32 {
	if m.heap {
		return make([]float32, n)
	}
	x := shm.NewWindow(n)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.windows = append(m.windows, x)
	return x.Data
}

func (m *memory) window(x []float32) *shm.Window {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.IndexFunc(m.windows, func(w *shm.Window) bool { return w.Holds(x) })
	if i < 0 {
		return nil
	}
	return m.windows[i]
}

// place fills dst with a chunk of parameters. It reports whether it mapped the payload from a local server's memory
// instead of copying it.
func (m *memory) place(dst []float32, payload []byte) (shown bool) {
	if w := m.window(dst); w != nil && w.Show(dst, payload) {
		return true
	}
	wire.CopyFloat32s(dst, payload)
	return false
}

func (m *memory) buffer(n int) Buffer {
	if m.heap {
		return Buffer{make([]float32, n), -1}
	}
	f, err := shm.Make(4*n, false)
	if err != nil {
		return Buffer{make([]float32, n), -1}
	}
	m.files = append(m.files, f)
	if shm.Large(n) {
		f.Retain()
		go func() { // until the pages are allocated or the file is closed
			defer f.Release()
			f.Populate(context.Background())
		}()
	}
	return Buffer{f.Float32s(n), f.FD()}
}

// drop releases a buffer. The memory stays valid for a process that still maps it or sends from it.
func (m *memory) drop(b Buffer) {
	if m.mapped { // the descriptor would be reused without the other process noticing
		m.dropped = append(m.dropped, b)
		m.mayFree.Store(true)
		return
	}
	m.free(b)
}

func (m *memory) free(b Buffer) {
	m.files = slices.DeleteFunc(m.files, func(f *shm.File) bool {
		own := f.FD() == b.FD
		if own {
			f.Close()
		}
		return own
	})
}

func (m *memory) close() {
	for _, x := range m.windows {
		x.Close()
	}
	for _, f := range m.files {
		f.Close()
	}
}

// Buffer implements [tributary/client.Worker.Buffer].
func (w *Worker) Buffer(rank int, role optim.Role) Buffer {
	x := w.BufferIn(nil, rank, role)
	return Buffer{x.Float32s(), x.FD}
}

// FreeBuffers frees the buffers that a worker with [Options.Mapped] no longer uses, after a failover or a rollback. It
// first calls forget for each, so that the caller can tell the other process to unmap it. Call it after Pull.
func (w *Worker) FreeBuffers(forget func(Buffer)) {
	w.freeBuffers(func(b Buffer) bool {
		forget(b)
		return true
	})
}

// freeBuffers offers each dropped buffer to release, and frees it if that returns true.
func (w *Worker) freeBuffers(release func(Buffer) bool) {
	m := &w.memory
	if !m.mayFree.Load() {
		return
	}
	_ = w.call(context.Background(), func() { // A worker that has left frees all its memory.
		m.dropped = slices.DeleteFunc(m.dropped, func(b Buffer) bool {
			released := release(b)
			if released {
				m.free(b)
			}
			return released
		})
		m.mayFree.Store(len(m.dropped) > 0)
	})
}

// Part describes a memory mapping of some parameters: Len bytes at offset From of the file FD, which another process
// maps at offset At of its parameter array.
type Part struct{ FD, From, At, Len int }

// Parts returns the mappings with which another process can read params, a slice that Pull returned. The first part
// covers all parameters, and the others must be mapped over it. They are valid until the next Pull. change is a nonzero
// number that differs whenever the mappings of params differ. Parts returns no parts if change equals known, or if the
// memory cannot be shared.
func (w *Worker) Parts(params []float32, known uint64) (parts []Part, change uint64) {
	x := w.memory.window(params)
	if x == nil {
		return nil, 0
	}
	own, others, change := x.Parts(known)
	if own == nil {
		return nil, 0
	}
	if change == known {
		return nil, change
	}
	parts = append(parts, Part{FD: own.FD(), Len: len(own.Bytes)})
	for _, at := range slices.Sorted(maps.Keys(others)) {
		p, last := others[at], &parts[len(parts)-1]
		if last.FD == p.File.FD() && last.At+last.Len == at && last.From+last.Len == p.At {
			last.Len += p.Len
			continue
		}
		parts = append(parts, Part{p.File.FD(), p.At, at, p.Len})
	}
	return parts, change
}

// nearby is a connection that knows which shards are on this host.
type nearby interface{ Near(subject string) bool }

// smallTensor is the payload size in bytes up to which a tensor is sent inline instead of through shared memory.
const smallTensor = 4 << 10

// sharedPayload returns o's payload, copied into shared memory if it is a large float32 gradient for a shard on this
// host and not there already.
func (w *Worker) sharedPayload(conn comm.Conn, subject string, o *Out) []byte {
	c, ok := conn.(nearby)
	if !ok || o.H.Kind != wire.Push || o.H.Encoding != wire.F32 || len(o.Tail) <= smallTensor || !c.Near(subject) {
		return o.Tail
	}
	if f, _ := shm.Of(o.Tail); f != nil {
		return o.Tail
	}
	if w.opts.Mapped && w.Plan().Packing != nil { // The few mixed chunks of a packed gradient are not worth a whole buffer.
		return o.Tail
	}
	return w.ses.Copy(&o.H, o.Tail)
}

package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/shm"
	"tributary/internal/core/protocol"
	"tributary/internal/server/ctl"
	"tributary/shard"
)

// vectors holds a shard's memory outside the Go heap.
type vectors []vector

type vector struct {
	len      int
	populate func(context.Context)
	free     func()
}

// shared allocates a version of n parameters that workers on this machine can map and only this process can write. It
// implements [shard.Config.Alloc].
func (v *vectors) shared(n int) shard.Memory {
	f, err := shm.Make(4*n, true)
	if err != nil { // unsupported here, or out of descriptors; workers then get copies
		return v.unshared(n)
	}
	*v = append(*v, vector{n, f.Populate, f.Close})
	return shard.Memory{Data: f.Float32s(n), Tag: f.Tag(), Populate: func() { f.Populate(context.Background()) }}
}

// unshared allocates a version of n parameters that no worker can map.
func (v *vectors) unshared(n int) shard.Memory { return shard.Memory{Data: v.private(n)} }

// private allocates n values for this process alone. It implements [shard.Config.AllocState].
func (v *vectors) private(n int) []float32 {
	x, free := shm.Private(n)
	*v = append(*v, vector{n, func(ctx context.Context) { shm.Populate(ctx, x) }, free})
	return x
}

// close frees the memory. It must be called only after the shard has stopped.
func (v *vectors) close() {
	for _, x := range *v {
		x.free()
	}
}

// populate allocates the pages of a shard's large vectors in the background. It begins when the shard has started and
// all of the job's shards on this node have loaded their checkpoint. The workers then compute their first gradients, and
// the first update need not wait for page faults. The caller must call stop before it closes v.
func (r *jobRun) populate(ctx context.Context, l *loop[shard.Out], v *vectors) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	l.later(ctx, func() []shard.Out {
		large := slices.DeleteFunc(slices.Clone(*v), func(x vector) bool { return !shm.Large(x.len) })
		running.Go(func() {
			for len(large) > 0 && r.loads.Load() > 0 && ctl.Sleep(ctx, 10*time.Millisecond) {
			}
			for _, x := range large {
				x.populate(ctx)
			}
		})
		return nil
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// spare returns the bytes of this server's memory that no shard and no worker needs, as far as they fall to one of the
// job's shards. shards is the job's number of shards.
func (r *jobRun) spare(shards int) int64 {
	n := r.node
	memory := n.opts.Memory
	if memory > 0 { // Otherwise it is unknown.
		memory = max(1, memory-n.workers.Load())
	}
	return protocol.Spare(memory, r.pipe.Holds(1, shards), n.holds.Load()+n.states.Load())
}

// evictIfTight arranges that a push in a local worker's memory leaves this process's resident memory once the shard has
// used it. Mapping it again in every step takes time, so this happens only if the server cannot spare memory for both a
// whole checkpoint and all ranks' gradients.
func (d *shardDriver) evictIfTight(m *wire.Message) {
	if m.Kind != wire.Push || !d.job.pipe.Tight(d.job.spare(d.shards), d.shards) {
		return
	}
	if f, _ := shm.Of(m.Tail); f != nil && !f.Ours() {
		payload := m.Tail
		m.BeforeRelease(func() { f.Evict(payload) })
	}
}

package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/trace"
	"tributary/comm/wire"
	"tributary/shard"
)

// inflow is what waits for a shard's goroutine. Workers that keep to their windows
// never have more than most on its way; what exceeds it is refused before it takes a
// place, so that neither a slow shard nor a worker that heeds no window costs more
// memory than the job was admitted with (C14).
type inflow struct {
	most    int64 // bytes
	bytes   atomic.Int64
	refused atomic.Uint64
}

// admit reports whether a message may wait for the shard. If not it has been answered and
// released.
func (d *shardDriver) admit(m *wire.Message) bool {
	if m.Kind != wire.Push {
		return true
	}
	n := int64(len(m.Tail))
	if d.inflow.bytes.Add(n) <= d.inflow.most {
		return true
	}
	d.inflow.bytes.Add(-n)
	d.inflow.refused.Add(1)
	name := d.job.rec.Name
	h := wire.Header{Kind: wire.Ack, Job: name, Submission: d.job.pipe.Submission, Timeline: m.Timeline, View: m.View, Shard: uint32(d.id), Epoch: d.epoch,
		Rank: m.Rank, Step: m.Step, Chunk: m.Chunk, Role: m.Role, Incarnation: m.Incarnation, Code: wire.ErrBusy, RetryMillis: 50,
		Credit: uint32(d.job.pipe.Window), Text: fmt.Sprintf("contributions of %d bytes wait for the shard already", d.inflow.most)}
	if err := d.job.node.opts.Data.Publish(comm.WorkerSubject(name, m.Worker), &h, nil); err != nil {
		d.job.log.Debug("not sent", "shard", d.id, "kind", h.Kind, "err", err)
	}
	m.Release()
	return false
}

// paced is the shard as its loop drives it: a push that it takes waits no longer.
type paced struct{ *shardDriver }

// Handle implements machine.
func (p paced) Handle(m *wire.Message, now time.Duration) []shard.Out {
	if m.Kind == wire.Push {
		p.inflow.bytes.Add(-int64(len(m.Tail)))
	}
	span := p.job.node.opts.Trace.Begin(&m.Header, len(m.Tail))
	defer span.End(trace.Handled)
	return p.slowly(func() []shard.Out { return p.sh.Handle(m, now) })
}

// Tick implements machine.
func (p paced) Tick(now time.Duration) []shard.Out {
	return p.slowly(func() []shard.Out { return p.sh.Tick(now) })
}

// slowly takes as long as [Options.Slow] says.
func (p paced) slowly(work func() []shard.Out) []shard.Out {
	slow := p.job.node.opts.Slow
	if slow <= 1 {
		return work()
	}
	began := time.Now()
	outs := work()
	time.Sleep(time.Duration(slow-1) * time.Since(began))
	return outs
}

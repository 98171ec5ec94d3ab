package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/trace"
	"tributary/comm/wire"
	"tributary/internal/core/replica"
	"tributary/shard"
)

// inflow counts and limits the bytes of pushes that are queued for a shard's goroutine. Workers that respect their
// flow-control windows never exceed the limit. Excess pushes are rejected before they are queued, so neither a slow
// shard nor a misbehaving worker can use more memory than the job was admitted with (C14).
type inflow struct {
	most    int64 // the limit, in bytes
	bytes   atomic.Int64
	refused atomic.Uint64
}

// admit reports whether m may be queued for the shard. If a push exceeds the queue's byte limit, admit replies that the
// shard is busy, releases m and returns false.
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
		Credit: uint32(d.job.pipe.Window), Text: fmt.Sprintf("the shard's queue of gradients is full (%d bytes)", d.inflow.most)}
	if err := d.job.node.opts.Data.Publish(comm.WorkerSubject(name, m.Worker), &h, nil); err != nil {
		d.job.log.Debug("not sent", "shard", d.id, "kind", h.Kind, "err", err)
	}
	m.Release()
	return false
}

// paced adapts a shard to its loop. It subtracts each handled push from the queued bytes, and applies [Options.Slow].
type paced struct{ *shardDriver }

// Handle passes m to the shard, traces it, and returns the shard's outgoing messages. It subtracts a push's bytes from
// the pending inflow.
func (p paced) Handle(m *wire.Message, now time.Duration) []shard.Out {
	if m.Kind == wire.Push {
		p.inflow.bytes.Add(-int64(len(m.Tail)))
	}
	span := p.job.node.opts.Trace.Begin(&m.Header, len(m.Tail))
	defer span.End(trace.Handled)
	if m.Kind == wire.Input && p.rep.Role() == replica.Backup {
		return p.slowly(func() []shard.Out { return p.stream.receive(p.rep, m, p.urgent, now) })
	}
	return p.slowly(func() []shard.Out { return p.rep.Handle(m, now) })
}

// Tick advances the shard's time to now and returns the shard's outgoing messages.
func (p paced) Tick(now time.Duration) []shard.Out {
	return p.slowly(func() []shard.Out { return p.rep.Tick(now) })
}

// Step passes the replica's next queued input to the shard, and returns the outputs.
func (p paced) Step(now time.Duration) []shard.Out {
	return p.slowly(func() []shard.Out { return p.rep.Step(now) })
}

// Full reports whether the replica has no room for another message.
func (p paced) Full() bool { return p.rep.Full() }

// Ready reports whether the replica has an input for [paced.Step].
func (p paced) Ready() bool { return p.rep.Ready() }

// slowly calls work and then sleeps, so that the call takes [Options.Slow] times as long. It simulates a slow server.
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

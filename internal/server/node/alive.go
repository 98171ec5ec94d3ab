package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/wake"
)

// aliveEvery is the interval between a shard's heartbeats.
const aliveEvery = 500 * time.Millisecond

// busy records when a loop started its current piece of work. The zero value means that the loop is idle.
type busy struct{ since atomic.Int64 }

func (b *busy) do(now func() time.Duration, f func()) {
	b.since.Store(int64(max(now(), 1)))
	defer b.since.Store(0)
	f()
}

func (b *busy) spent(now time.Duration) time.Duration {
	if since := b.since.Load(); since != 0 {
		return max(0, now-time.Duration(since))
	}
	return 0
}

// sayAlive sends the shard's heartbeats to the coordinator until ctx is done. It runs separately from the shard's
// goroutine, and each heartbeat reports how long that goroutine has been busy.
func (d *shardDriver) sayAlive(ctx context.Context) error {
	name := d.job.rec.Name
	for {
		select {
		case <-time.After(wake.Next(aliveEvery)): // The heartbeats of all shards then share one packet.
			if !d.host.untilAwake(ctx) {
				return nil
			}
			h := wire.Header{Kind: wire.Alive, Job: name, Submission: d.job.pipe.Submission, Shard: uint32(d.id), Epoch: d.epoch, Nanos: uint64(d.busy.spent(d.now()))}
			var carried wire.Carried
			carried.Travelled, carried.Saved = d.job.carried.Take()
			carried.Put(&h)
			if err := d.job.node.opts.Control.Publish(comm.AliveSubject(name, comm.ShardSender(d.id)), &h, nil); err != nil {
				d.job.log.Debug("not sent", "shard", d.id, "kind", h.Kind, "err", err)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// heartbeats holds the latest heartbeat of each sender until the coordinator's next tick. Heartbeats bypass the inbox,
// so they neither wait behind other messages nor delay them.
type heartbeats struct {
	mu     sync.Mutex
	newest map[string]*wire.Message // by sender; guarded by mu
}

// maxHeartbeats limits the number of senders whose heartbeats are held between two ticks.
const maxHeartbeats = 1 << 15

func (s *heartbeats) take(from string, m *wire.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		s.newest = map[string]*wire.Message{}
	}
	old := s.newest[from]
	if old == nil && len(s.newest) >= maxHeartbeats {
		m.Release()
		return
	}
	if old != nil {
		old.Release()
	}
	s.newest[from] = m
}

// drain removes and returns the heartbeats that arrived since the last call, by sender.
func (s *heartbeats) drain() map[string]*wire.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.newest
	s.newest = nil
	return m
}

package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// aliveEvery is how often the owner of a shard says that it lives.
const aliveEvery = 500 * time.Millisecond

// busy is since when a loop has been at its present piece of work. The zero value
// stands for a loop that waits.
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

// sayAlive tells the coordinator that the shard lives, and for how long it has been
// at work, while the shard's own goroutine computes or sends.
func (d *shardDriver) sayAlive(ctx context.Context) error {
	every := time.NewTicker(aliveEvery)
	defer every.Stop()
	name := d.job.rec.Name
	for {
		select {
		case <-every.C:
			if !d.host.untilAwake(ctx) {
				return nil
			}
			h := wire.Header{Kind: wire.Alive, Job: name, Submission: d.job.pipe.Submission, Shard: uint32(d.id), Epoch: d.epoch, Nanos: uint64(d.busy.spent(d.now()))}
			if err := d.job.node.opts.Control.Publish(comm.AliveSubject(name, comm.ShardSender(d.id)), &h, nil); err != nil {
				d.job.log.Debug("not sent", "shard", d.id, "kind", h.Kind, "err", err)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// heartbeats keeps the newest heartbeat of every sender until the coordinator looks:
// none waits behind other messages, and none makes others wait.
type heartbeats struct {
	mu     sync.Mutex
	newest map[string]*wire.Message // by sender; guarded by mu
}

// maxHeartbeats bounds the senders that are remembered between two looks.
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

// drain hands out what came since the last call.
func (s *heartbeats) drain() map[string]*wire.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.newest
	s.newest = nil
	return m
}

package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/internal/server/ctl"
	"tributary/shard"
)

// This file connects the primary and the backup of a shard. The backup dials the primary's endpoint and subscribes
// there, so the primary sends to it as it does to a worker: directly if it is connected, and otherwise through the broker.

// streamInbox is how many messages of a stream may wait for the shard's goroutine.
const streamInbox = 1024

// stream is a shard driver's end of the stream between two replicas.
type stream struct {
	direct  atomic.Pointer[comm.Conn] // the backup's connection to its primary; nil while it uses the broker
	refused atomic.Uint64             // stream messages that did not reach the replica because of their subject
	answer  []shard.Out               // the result of receive
}

// receive passes m and the frames that already wait behind it to a backup. It returns only the last answer, which covers
// the earlier ones.
func (s *stream) receive(backup machine[shard.Out], m *wire.Message, waiting <-chan *wire.Message, now time.Duration) []shard.Out {
	s.answer = append(s.answer[:0], backup.Handle(m, now)...)
	for range len(waiting) {
		if outs := backup.Handle(<-waiting, now); len(outs) > 0 {
			s.answer = append(s.answer[:0], outs...)
		}
	}
	return s.answer
}

// joinStream subscribes to the messages of the other replica, and waits in the background for the decision that ends
// the stream. If that promotes this replica, it calls serve on the shard's goroutine. The caller must unsubscribe.
func (d *shardDriver) joinStream(ctx context.Context, g *errgroup.Group, serve func() error) (comm.Subscription, error) {
	o := &d.job.node.opts
	take := func(subject string, m *wire.Message) {
		if comm.Allowed(subject, &m.Header) != nil {
			d.stream.refused.Add(1)
			m.Release()
			return
		}
		select {
		case d.urgent <- m:
		case <-ctx.Done():
			m.Release()
		}
	}
	sub, err := o.Data.Subscribe(comm.StreamSubject(d.job.rec.Name, d.id, o.Name, "*"), take)
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", d.id, err)
	}
	following, stop := context.WithCancel(ctx)
	if primary := d.rep.Peer(); d.rep.Role() == replica.Backup && (o.Dial != nil || o.DialWithToken != nil) {
		g.Go(func() error { d.keepDirect(following, primary, take); return nil })
	}
	g.Go(func() error {
		defer stop()
		select {
		case led := <-d.reassigned:
			d.later(ctx, func() []shard.Out { return d.reassign(led, serve) })
		case <-ctx.Done():
		}
		return nil
	})
	return sub, nil
}

// reassign makes this replica the shard's only one, as the ledger state led says.
func (d *shardDriver) reassign(led *ledger.State, serve func() error) []shard.Out {
	was := d.rep.Role()
	outs := d.rep.Decided(led, d.now())
	if was == replica.Backup && d.rep.Role() == replica.Alone {
		d.epoch = d.rep.Epoch()
		d.job.log.Info("the backup takes over", "shard", d.id, "from", d.rep.Peer(), "epoch", d.epoch)
		if err := serve(); err != nil {
			d.stop(err)
		}
	}
	return outs
}

// isNear reports whether a worker of the job reads this server's memory.
func (r *jobRun) isNear(worker string) bool {
	conn, ok := r.node.opts.Data.(interface{ Near(subject string) bool })
	return ok && conn.Near(comm.WorkerSubject(r.rec.Name, worker))
}

// toPeer sends a message of the stream to the other replica.
func (d *shardDriver) toPeer(x *shard.Out) error {
	o := &d.job.node.opts
	subject := comm.StreamSubject(d.job.rec.Name, d.id, x.Worker, o.Name)
	if conn := d.stream.direct.Load(); conn != nil && (*conn).Publish(subject, &x.H, x.Tail) == nil {
		return nil
	}
	if x.Stays {
		return comm.Share(o.Data, subject, &x.H, x.Tail, 1)
	}
	return o.Data.Publish(subject, &x.H, x.Tail)
}

// keepDirect keeps a backup connected to the endpoint of its primary's server until ctx is done. take receives the
// stream. The delay between failed attempts doubles.
func (d *shardDriver) keepDirect(ctx context.Context, primary string, take func(string, *wire.Message)) {
	for wait := tickEvery; ctx.Err() == nil && d.host.untilAwake(ctx); wait = min(2*wait, dialAgain) {
		request := wire.Header{Kind: wire.AskAddress, Seq: rand.Uint64()}
		address, token, answered := d.host.files.askAddress(ctx, primary, request)
		if answered && address == "" { // That server has no endpoint.
			return
		}
		if answered {
			if err := d.followDirectly(ctx, primary, address, token, request, take); err != nil {
				d.job.log.Debug("no direct connection: the broker carries the stream", "shard", d.id, "server", primary, "err", err)
				d.job.node.warnOfUnreachable(ctx, primary, address, err)
			} else {
				wait = tickEvery
			}
		}
		ctl.Sleep(ctx, wait)
	}
}

// followDirectly receives the stream over one direct connection, until that is lost or ctx is done. It repeats request
// meanwhile, which renews the access token.
func (d *shardDriver) followDirectly(ctx context.Context, primary, address, token string, request wire.Header, take func(string, *wire.Message)) error {
	o, files := &d.job.node.opts, d.host.files
	conn, err := files.dialWith(ctx, address, token)
	if err != nil {
		return err
	}
	defer conn.Close() // The primary sends again what is lost.
	if _, err := conn.Subscribe(comm.StreamSubject(d.job.rec.Name, d.id, o.Name, primary), take); err != nil {
		return err
	}
	d.stream.direct.Store(&conn)
	defer d.stream.direct.Store(nil)
	var counted comm.Stats
	count := func() {
		now := conn.Stats()
		d.job.node.streams.Received(int(now.BytesIn-counted.BytesIn), int(now.SavedIn-counted.SavedIn))
		d.job.node.streams.Sent(int(now.BytesOut-counted.BytesOut), int(now.SavedOut-counted.SavedOut))
		counted = now
	}
	defer count()
	for renewed := time.Now(); conn.Connected() && ctl.Sleep(ctx, aliveEvery) && d.host.untilAwake(ctx); {
		count()
		if time.Since(renewed) >= renewTokenEvery {
			renewed = time.Now()
			files.send(o.Control, primary, request, nil)
		}
	}
	return nil
}

// stats returns the statistics of the driver's replica. It must run on the shard's goroutine.
func (d *shardDriver) stats() ShardStats {
	s := ShardStats{Shard: d.id, Node: d.job.node.opts.Name, Backup: d.rep.Role() == replica.Backup}
	if d.rep.Peer() != "" {
		x := d.rep.Stats()
		x.Refused += d.stream.refused.Load()
		s.Stream = &StreamStats{Role: d.rep.Role().String(), Direct: d.stream.direct.Load() != nil, Stats: x}
	}
	if !s.Backup {
		refused := d.inflow.refused.Load()
		s.Stats = d.rep.Shard().Stats()
		s.Pushes, s.Waiting, s.Refused, s.NoRoom = s.Pushes+refused, uint64(d.inflow.bytes.Load()), s.Refused+refused, s.NoRoom+refused
	}
	return s
}

// StreamStats describes one end of the stream between a shard's primary and its backup.
type StreamStats struct {
	Role   string `json:"role"`             // primary, backup, or alone after a failover
	Direct bool   `json:"direct,omitempty"` // the backup has a direct connection to its primary
	replica.Stats
}

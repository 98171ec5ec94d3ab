package faults

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/shard"
)

// heldBack limits how many messages wait in the inbox of a replica whose queue is full. Further messages are lost.
const heldBack = 256

// driven is a replica of a shard and the state of its simulated driver. A shard without a backup is a replica, too.
type driven struct {
	*replica.Replica
	log      shardLog        // the audit's observations of the replica
	inbox    []*wire.Message // messages for the shard that the replica has no room for
	streamed bool            // The replica has handled an input of the replication stream.
	stepping bool            // server.step has scheduled work that has not run yet.
}

// startShard starts the replica of shard k that the job's state, led, assigns to process self. The start is delayed a
// little, so that the replica misses the decisions made meanwhile.
func (s *server) startShard(k int, self ledger.Server, led *ledger.State) {
	w := s.w
	s.after(w.between(0, 50*time.Millisecond), func() {
		if !s.host.Runs(k, led.Epochs[k]) {
			return
		}
		r, cfg := &driven{}, w.shardConfig(k, led)
		if h := led.LastHandover; h.Has(k) {
			r.log.enter(led)
			r.log.handedOverAt = h.Step
		}
		if led.Owner(k) != self {
			differ(&cfg)
		}
		pair := w.audit.pairOf(pairKey{led.Timeline, k, led.Epochs[k]}, self)
		r.Replica = replica.New(replica.Config{Shard: cfg, Self: self, Limits: w.plan.Backups.Limits,
			Aggregates: w.pipe.StreamsAggregates(), Near: s.isNear,
			Handled: func(n uint64, outs []shard.Out) {
				if r.streamed = r.streamed || n > 0; !r.streamed && cfg.Secret != w.plan.secret() {
					// This backup was promoted before it got its primary's privacy noise key, which the audits need.
					r.Shard().SetSecret(w.plan.secret())
				}
				defer w.charge(w.charge(""))
				pair.handled(w, self, n, outs)
				w.audit.shardDid(r, k, outs)
				s.strikeAtOutputs(r, outs)
			}}, led)
		s.shards[k] = r
		s.do(k, r.Start(led, s.clock()))
		if led.Backups != nil { // A failover during the delay may have changed this replica's role.
			s.reassign(k, s.host.Ledger())
		}
	})
}

// differ gives a backup another privacy key and checkpoint buffer size than its primary has, as on a real cluster.
func differ(cfg *shard.Config) {
	cfg.Secret[0]++
	if buffer := cfg.Buffer; buffer != nil {
		cfg.Buffer = func() int64 { return buffer() * int64(cfg.ID%3+1) / 2 }
	}
}

// reassign tells the replica of shard k, if it has started, that a decision has removed the other replica.
func (s *server) reassign(k int, led *ledger.State) {
	if r := s.shards[k]; r != nil {
		s.do(k, r.Decided(led, s.clock()))
	}
}

// deliver passes a message to the replica r of shard k, or holds it back while the replica has no room.
func (s *server) deliver(k int, r *driven, m *wire.Message) {
	s.w.excuseEarlyPull(r, m)
	switch {
	case s.shards[k] != r:
	case s.strikeAtPush(r, m):
		s.w.counts.Lost++
	case r.Role() == replica.Backup || !r.Full() && len(r.inbox) == 0:
		s.do(k, r.Handle(m, s.clock()))
	case len(r.inbox) < heldBack:
		s.w.counts.HeldBack++
		r.inbox = append(r.inbox, m)
	}
}

// step schedules the replica of shard k to handle its queued inputs and the messages in its inbox. A backup does so
// after a random delay, and so falls behind its primary.
func (s *server) step(k int) {
	w, r := s.w, s.shards[k]
	waits := func() bool { return s.shards[k] == r && (r.Ready() || len(r.inbox) > 0 && !r.Full()) }
	if r.stepping || !waits() {
		return
	}
	delay := time.Duration(0)
	if r.Role() == replica.Backup {
		delay = w.between(0, w.plan.Backups.Lag)
	}
	r.stepping = true
	s.after(delay, func() {
		for more := true; more && waits(); more = w.chance(0.9) {
			if r.Ready() {
				s.do(k, r.Step(s.clock()))
				continue
			}
			m := r.inbox[0]
			r.inbox = r.inbox[1:]
			s.do(k, r.Handle(m, s.clock()))
		}
		if r.stepping = false; s.shards[k] == r {
			s.step(k)
		}
	})
}

// toPeer sends a message of shard k's replication stream to the other replica's node. It may lose or damage it.
func (s *server) toPeer(k int, o *shard.Out) {
	w, n, tail := s.w, s.w.node(o.Worker), o.Tail
	if w.now < w.severed[[2]string{s.name, n.name}] {
		w.counts.Lost++
		return
	}
	if len(tail) > 0 && w.bad(w.plan.Backups.Damage) {
		w.counts.BadFrames++
		tail = slices.Clone(tail)
		tail[w.intn(len(tail))] ^= 8
	}
	s.send(n.name, &o.H, tail, false, func(m *wire.Message) {
		for _, to := range slices.Clone(n.procs) {
			if r := to.shards[k]; r != nil {
				to.hear(m, func(m *wire.Message) {
					if to.shards[k] == r {
						to.do(k, r.Handle(m, to.clock()))
					}
				})
			}
		}
	})
}

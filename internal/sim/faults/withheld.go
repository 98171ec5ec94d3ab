package faults

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/replica"
	"tributary/shard"
)

// While a primary withholds the ranks' values from its backup, only a few milliseconds separate the states in which a
// failure has different effects. Random times seldom hit them, so strikes aim at them. Strikes are few, and continue
// after the other faults have ended, because many jobs make most of their steps only then.

// moment is a state of a chunk's aggregate at which a strike crashes a process.
type moment uint8

const (
	beforeAggregate   moment = iota // A push arrives at the primary.
	duringAggregate                 // The chunk has all ranks, and its aggregate is on the way to the backup.
	afterAggregate                  // The aggregate has let the primary acknowledge a push.
	workerThenPrimary               // A worker has pushed. Its primary crashes after it has told the successor where to resume.
	numMoments
)

// strikes is the state of a run's strikes.
type strikes struct {
	done   int
	moment moment // of the next strike
	skip   int    // how many such moments pass before it; 0 until it is drawn
	hunt   hunt
}

// hunt is a strike at a worker and then at its primary. The primary gets only the pushes of one rank, so that it still
// withholds their values when the worker has crashed and its successor asks where to resume.
type hunt struct {
	primary  *driven
	rank     uint32
	until    time.Duration
	answered bool
}

func (w *world) isHunted(r *driven) bool {
	return w.strikes.hunt.primary == r && w.now < w.strikes.hunt.until
}

// drawStrikes aims crashes at the aggregates in most plans with backups. They affect only jobs that stream aggregates.
func (p *Plan) drawStrikes(d *dice) {
	if p.hasBackups() && !p.Operator.Alone && d.chance(0.7) {
		p.Backups.Strikes = d.pick(1, 3)
	}
}

// strikeDue reports whether the next strike happens at this occurrence of the moment m.
func (w *world) strikeDue(m moment) bool {
	s := &w.strikes
	if s.done >= w.plan.Backups.Strikes {
		return false
	}
	if s.skip == 0 {
		s.moment = moment(w.intn(int(numMoments)))
		s.skip = 1 + w.intn(2*w.layout.Chunks())
	}
	if m != s.moment {
		return false
	}
	if s.skip--; s.skip > 0 {
		return false
	}
	s.done++
	return true
}

// isAggregating reports whether r is a primary that has begun to stream aggregates.
func (r *driven) isAggregating() bool { return r.Role() == replica.Primary && r.Stats().Aggregates > 0 }

// strikeAtPush may crash a replica, or the sender, when the message m arrives at the replica r. It reports whether m
// is lost.
func (s *server) strikeAtPush(r *driven, m *wire.Message) (lost bool) {
	w := s.w
	if m.Kind != wire.Push || !r.isAggregating() {
		return false
	}
	if w.isHunted(r) {
		return m.Rank != w.strikes.hunt.rank
	}
	if w.strikeDue(beforeAggregate) {
		s.strikeReplica(r, &w.counts.StrikesBefore)
	}
	if n := w.workerNamed(m.Worker); n != nil && w.strikeDue(workerThenPrimary) {
		w.strikes.hunt = hunt{primary: r, rank: m.Rank, until: w.now + 10*time.Second}
		w.after(w.between(0, 500*time.Millisecond), n.fail)
	}
	return false
}

// strikeAtOutputs may crash a replica when the shard of r has computed outs.
func (s *server) strikeAtOutputs(r *driven, outs []shard.Out) {
	w := s.w
	for i := 0; i < len(outs) && r.isAggregating(); i++ {
		switch o := &outs[i]; {
		case o.Kind == shard.AggregateChunk:
			if w.counts.Aggregates++; w.strikeDue(duringAggregate) {
				s.strikeReplica(r, &w.counts.StrikesDuring)
			}
		case o.H.Kind == wire.Ack && o.H.Code == wire.OK && w.strikeDue(afterAggregate):
			s.strikeReplica(r, &w.counts.StrikesAfter)
		case o.H.Kind == wire.Here && w.isHunted(r) && o.H.Rank == w.strikes.hunt.rank && !w.strikes.hunt.answered:
			w.strikes.hunt.answered = true
			w.counts.StrikesOfBoth++
			w.after(w.between(0, w.plan.Faults.MaxDelay), s.node.failForLong)
		}
	}
}

// strikeReplica crashes the server of the primary r or that of its backup, within the time that a message takes.
func (s *server) strikeReplica(r *driven, count *uint64) {
	w, victim := s.w, s.node
	if w.chance(0.5) {
		victim = w.node(r.Peer())
	}
	*count++
	w.after(w.between(0, w.plan.Faults.MaxDelay), victim.failForLong)
}

// failForLong crashes the node's process, and starts a new one after a failover could have replaced it.
func (n *serverNode) failForLong() {
	if s := n.live(); s != nil {
		n.w.counts.ServerCrashes++
		s.crash()
		n.comeBack(n.w.plan.Backups.Failover + n.w.between(time.Second, 4*time.Second))
	}
}

func (w *world) workerNamed(name string) *workerNode {
	if i := slices.IndexFunc(w.workers, func(n *workerNode) bool { return n.name == name }); i >= 0 {
		return w.workers[i]
	}
	return nil
}

// isNear reports whether a worker runs on the server's machine. Each restart moves a worker to the next machine, and
// one machine has no server.
func (s *server) isNear(worker string) bool {
	w := s.w
	n := w.workerNamed(worker)
	return n != nil && (n.id+n.starts)%(len(w.servers)+1) == slices.Index(w.servers, s.node) && !w.detours.has(s.name, worker)
}

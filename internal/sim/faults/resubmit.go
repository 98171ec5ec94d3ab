package faults

import (
	"errors"
	"time"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/shard"
)

// submission returns the ID of the plan's job.
func (p *Plan) submission() job.SubmissionID { return job.SubmissionID(p.Seed<<1 | 1) }

// drawResubmission decides whether the job takes the name of a deleted one.
func (p *Plan) drawResubmission(d *dice) {
	if d.chance(0.1) {
		p.Faults.Resubmitted = time.Duration(d.pick(500, 1000)) * time.Millisecond
	}
}

// staleWorker is a surviving worker of a deleted job that had the same name and another seed. It shares its name with a
// worker of the new job, and often its incarnation too, because revisions repeat in a store restored from a backup.
type staleWorker struct {
	proc
	deleted *world
	session *client.Session
	pushed  map[stalePush]bool
}

// stalePush identifies a chunk of a gradient that a stale worker has sent.
type stalePush struct {
	member ledger.Member
	chunk  int
	crc    uint32
}

// startStaleWorkers runs the same job with another seed in a separate world, ends that run early as if the job were
// deleted, and moves its workers into this world. Those workers are paused or cut off at first.
func (w *world) startStaleWorkers() {
	if w.plan.Faults.Resubmitted == 0 {
		return
	}
	p := w.plan.withoutFaults()
	p.Seed, p.Near, p.Old = p.Seed^1<<40, false, w.plan.Old
	deleted, err := newWorld(p, nil, nil)
	if err != nil {
		w.fail("the deleted job: %v", err)
		return
	}
	for _, n := range deleted.workers {
		n.starts = 1 << 16 // no two processes have the same nonce
	}
	deleted.after(w.plan.Faults.Resubmitted, func() { deleted.fail("the job is deleted") })
	deleted.begin()
	deleted.run()
	for i, n := range deleted.workers {
		if len(n.procs) == 0 || n.procs[0].session.Plan() == nil || n.procs[0].session.Err() != nil {
			continue
		}
		x := &staleWorker{proc: w.newProc(n.name), deleted: deleted, session: n.procs[0].session, pushed: map[stalePush]bool{}}
		x.skew, w.workers[i].stale = deleted.now, x
		if away := w.between(0, 2*time.Second); w.chance(0.5) {
			x.pause(away)
		} else {
			x.cutOff(away)
		}
		w.counts.StaleWorkers++
		x.after(0, x.tick)
	}
}

func (x *staleWorker) receive(m *wire.Message) {
	if x != nil {
		x.hear(m, func(m *wire.Message) { x.sendAll(x.session.Handle(m, x.clock())) })
	}
}

// tick sends a heartbeat and computes all work that is ready, until the worker learns that its job was deleted.
func (x *staleWorker) tick() {
	if errors.Is(x.session.Err(), client.ErrResubmitted) {
		x.w.log(x.name, "of the deleted job ends")
		x.sendAll(x.session.Leave())
		x.die()
		return
	}
	x.sendAll(x.session.Tick(x.clock()))
	if h, ok := x.session.Beat(); ok {
		x.toCoord(&h, nil)
	}
	work, _ := x.session.Take(x.clock())
	for _, rank := range work.Ranks {
		outs, _ := x.session.Push(x.deleted.plan.contribution(x.deleted, &work, rank, nil), x.clock()) // Push fails if the rank was reassigned.
		x.sendAll(outs)
	}
	x.after(workerTick, x.tick)
}

func (x *staleWorker) sendAll(outs []client.Out) {
	for i := range outs {
		o := &outs[i]
		mayBeEqual := o.H.Count < 8 || o.H.Unused != "" // Both jobs may push a short chunk, or the zeros of unused tensors.
		if o.H.Kind == wire.Push && !mayBeEqual && o.H.CRC != 0 && x.isGradient(&o.H) {
			x.pushed[stalePush{ledger.Member{Worker: o.H.Worker, Incarnation: o.H.Incarnation}, int(o.H.Chunk), o.H.CRC}] = true
		}
		if o.Shard < 0 {
			x.toCoord(&o.H, o.Tail)
		} else {
			x.toShard(o.Shard, &o.H, o.Tail)
		}
	}
}

// isGradient reports whether a push carries the step's first tensor, usually the gradient, whose checksum shards log.
func (x *staleWorker) isGradient(h *wire.Header) bool {
	return h.Role == x.session.Plan().Roles(h.Step)[0]
}

// ownSubmission checks that shard k applies no gradient of the deleted job.
func (a *audit) ownSubmission(k int, step uint64, in *shard.Input) {
	for _, n := range a.w.workers {
		if n.stale != nil && n.stale.pushed[stalePush{in.Member, in.Chunk, in.CRC}] {
			a.w.fail("shard %d applied a gradient of another submission (%s, rank %d, step %d)", k, n.name, in.Rank, step)
		}
	}
}

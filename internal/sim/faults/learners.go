package faults

import (
	"errors"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/sim/learners"
	"tributary/job"
	"tributary/layout"
)

// Learners is a flag bit of a seed that selects a DiLoCo job, whose workers (learners) exchange the model in fragments.
// Every eighth seed that has no flag bit also gets such a job.
const Learners = 1 << 60

// drawFragments turns the plan's job into a DiLoCo job, if the seed selects one (see [Learners]). The faults stay.
func (p *Plan) drawFragments(d *dice) {
	if p.Seed&Learners == 0 && (p.Seed >= Learners || p.Seed%8 != 0) {
		return
	}
	n := d.pick(1, 4)
	p.DiLoCo = job.DiLoCo{Every: d.pick(n, 3*n), Fragments: n, Align: []string{round.Shift, round.Shift, round.Blend, round.Replace}[d.pick(0, 3)], Mix: 0.5}
	p.Phases, p.Steps, p.CutEvery, p.EvalEvery = uint64(n), uint64(n*d.pick(4, 14)), uint64(n*d.pick(0, 3)), 0
	p.Chunk, p.Closing = d.pick(3, 5), round.Closing{Who: round.Decided, Fragments: n}
	p.Staleness, p.Pinned, p.Sparse, p.Broadcast, p.RankState, p.Recompute, p.Near, p.Nulls = 0, false, false, false, false, false, false, 0
	p.OnLoss, p.Clients, p.Invite, p.Tickets = job.Reassign, 0, 1, 0
	p.Waits = job.Closing{Quorum: d.pick(0, 1) * d.pick(1, p.Ranks), Late: job.LateDropped}
	p.Push, p.Pull = []job.EncodingName{job.F32, job.Int8, job.Int4}[d.pick(0, 2)], []job.EncodingName{job.F32, job.Int8, job.Int4}[d.pick(0, 2)]
	p.Rule, p.LR, p.Hyper = []string{"sgd", "delayed_nesterov", "adamw", "lamb"}[d.pick(0, 3)], 0.1, nil
	p.Aggregate = aggregate.Config{Rule: []string{"mean", "mean", "rda", "median"}[d.pick(0, 3)]}
	if p.Aggregate.Rule == "rda" && p.Seed%3 != 0 {
		p.Aggregate.Hyper = map[string]any{"by_tensor": true}
	}
	p.Closing.Sums = p.Rule == "lamb" || p.Aggregate.Rule == "rda"
}

// application is the training state of a learner's process.
type application struct {
	params  []float32
	step    time.Duration
	leaving bool
}

// saved simulates the file in which a learner saves its local state, so that it can resume after a restart.
type saved struct {
	params []float32
	state  client.LearnerState
}

// innerStep fakes a learner's local optimizer step. The result depends on each training data stream and its position.
func innerStep(x []float32, streams ledger.Streams) {
	k := rng.New(0, "inner")
	for _, s := range streams {
		k = k.With(s[0]).With(s[1])
	}
	for i := range x {
		x[i] += float32(0.1 * (float32(k.Float64(uint64(i))) - x[i]))
	}
}

// learn lets a learner exchange the fragments that are due, and begin its next inner step.
func (x *worker) learn(l *client.Learner) {
	w := x.w
	if x.app == nil {
		x.startLearning(l)
	}
	if x.session.Err() != nil {
		return
	}
	switch due := l.Due(x.clock()); {
	case len(due.Fragments) > 0:
		x.busy = true
		x.after(w.between(0, 5*time.Millisecond), func() { // The delay simulates copying the parameters from a GPU.
			_, outs, _ := l.Exchange(x.app.params, due.Fragments, x.clock()) // session.Err reports a failure.
			x.busy = false
			x.do(outs)
		})
	case due.Wait:
	case x.app.leaving:
		x.node.saved = &saved{x.app.params, l.State()}
		x.leave()
		w.after(w.between(50*time.Millisecond, 3*time.Second), x.node.restart)
	case w.plan.Faults.Leave > 0 && w.bad(0.02):
		x.app.leaving = true
		l.Drain()
	default:
		if w.chance(0.1) {
			x.node.saved = &saved{slices.Clone(x.app.params), l.State()}
		}
		streams := due.Streams
		w.replay.held[wire.Checksum(wire.Bytes32(x.app.params))] = true
		innerStep(x.app.params, streams)
		x.busy = true
		x.after(w.between(x.app.step, 2*x.app.step), x.orHang(func() {
			x.busy = false
			x.notePush(0)
			x.do(l.Stepped(uint64(len(streams)), 1, x.clock()))
		}))
	}
}

func (x *worker) startLearning(l *client.Learner) {
	w := x.w
	x.app = &application{params: make([]float32, w.layout.P), step: 20 * time.Millisecond << w.intn(5)}
	if w.chance(0.2) {
		l.Overlap = w.intn(w.plan.DiLoCo.Every)
	}
	if s := x.node.saved; s != nil && w.chance(0.7) {
		copy(x.app.params, s.params)
		if err := l.Resume(s.state); err != nil {
			w.fail("%s: %v", x.name, err)
		}
	}
}

// replay audits a DiLoCo job by recomputing it from the decisions alone. It must reproduce, bit for bit, every
// checkpoint and the starting parameters of every inner step whose update was committed.
type replay struct {
	*learners.Replay
	w    *world
	held map[uint32]bool // checksums of the parameters that learners began an inner step with
}

func (w *world) newReplay() *replay {
	all := layout.Range{Hi: w.layout.P}
	first := given(w.plan.Seed, all)
	if !w.plan.First {
		w.layout.InitParams(w.plan.Seed, all, first)
	}
	r := &replay{w: w, held: map[uint32]bool{}}
	inner := func(x []float32, streams ledger.Streams) {
		if !r.held[wire.Checksum(wire.Bytes32(x))] {
			w.fail("a learner's parameters differ from those of the replay")
		}
		innerStep(x, streams)
	}
	r.Replay = learners.NewReplay(w.pipe, first, func() learners.Inner { return inner })
	return r
}

// decision replays a decision that is about to be stored.
func (r *replay) decision(d *ledger.Decision) {
	err := r.Follow(d)
	switch d.Kind {
	case ledger.Close:
		r.w.moved = r.w.now
	case ledger.Checkpoint:
		err = r.compare(ledger.CheckpointID{Timeline: d.Timeline, Step: d.Step})
	}
	if err != nil {
		r.w.fail("replay: %v", err)
	}
}

func (r *replay) compare(id ledger.CheckpointID) error {
	outer, err := r.At(id)
	if err != nil {
		return err
	}
	want := map[string][]float32{"params": outer.Params, "shared": outer.Shared}
	for k := range r.w.auth.led.Parts(id, r.w.plan.Shards) {
		parts, err := r.w.whole(ledger.Part{Cut: id, Shard: k}, nil)
		if err != nil {
			return err
		}
		for _, p := range parts {
			if x := want[p.Name]; x != nil && !slices.Equal(p.F32, x[p.Lo:p.Hi]) {
				return errors.New("a checkpoint has other " + p.Name)
			}
		}
	}
	r.w.counts.Twins++
	return nil
}

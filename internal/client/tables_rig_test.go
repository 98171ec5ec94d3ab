package client

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/shard"
)

// rig runs a compiled job on real shards and sessions. It plays the coordinator, and delivers messages in order.
type rig struct {
	t        *testing.T
	pipe     *plan.Pipeline
	shards   []*shard.Shard
	sessions []*Session
	led      ledger.State
	now      time.Duration
	queue    []func()
	saved    map[uint64][]snapshot.Section // by step
	toCoord  []wire.Header
	// tamper, if set, may change a message to a shard, and returns false to lose it.
	tamper func(m *wire.Message) bool
	// intercept does the same for a message to a session.
	intercept func(to *Session, m *wire.Message) bool
}

// newRig starts the job s with the given number of workers, which take its ranks in turn. A built-in model
// needs its tensors.
func newRig(t *testing.T, s *job.Spec, workers int, tensors ...layout.Tensor) *rig {
	t.Helper()
	return newRigOf(t, job.NewRecord(s, tensors), workers)
}

// newRigOf is like [newRig] for a record.
func newRigOf(t *testing.T, rec *job.Record, workers int) *rig {
	t.Helper()
	s := rec.Spec
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, pipe: p, now: time.Second, saved: map[uint64][]snapshot.Section{}}
	for i := range workers {
		ses := NewSession(SessionConfig{Job: s.Name, Worker: fmt.Sprint("w", i), Nonce: 1, Open: func([]byte) (*plan.Worker, error) { return p.Worker(), nil }})
		r.sessions = append(r.sessions, ses)
		r.toWorker(ses, wire.Header{Kind: wire.Welcome, Job: s.Name, Worker: ses.cfg.Worker, Seq: 1, Incarnation: 1, Text: ownVersions}, nil)
	}
	r.assign(0)
	r.begin(p.Shards, 0)
	return r
}

// assign gives rank 0 to worker first, and the other ranks to the workers that follow.
func (r *rig) assign(first int) {
	d := ledger.Decision{Kind: ledger.View, View: r.led.View + 1}
	for rank := range r.pipe.Ranks {
		d.Ranks = append(d.Ranks, ledger.Member{Worker: r.sessions[(first+rank)%len(r.sessions)].cfg.Worker, Incarnation: 1})
	}
	r.decide(d)
}

// begin starts a timeline on new shards, from the checkpoint at step.
func (r *rig) begin(shards int, step uint64) {
	d := ledger.Decision{Kind: ledger.Begin, Timeline: r.led.Timeline + 1, Step: step}
	if step > 0 {
		d.CutTimeline = r.led.Timeline
	}
	d.Servers = []ledger.Server{{Node: "ps", Process: 1}}
	for range shards {
		d.Epochs, d.Owners = append(d.Epochs, r.led.N+1), append(d.Owners, 0)
	}
	r.shards = nil
	r.announce(d)
	for k := range shards {
		cfg := shard.ConfigOf(&r.pipe.On(shards).Terms, &r.pipe.Update, k)
		cfg.Epoch, cfg.Preaggregate = d.Epochs[k], r.pipe.Preaggregate
		r.shards = append(r.shards, shard.New(cfg))
		r.shardDid(k, r.shards[k].Start(&r.led, r.now))
	}
	r.settle()
}

func (r *rig) decide(d ledger.Decision) {
	d.Timeline = r.led.Timeline
	r.announce(d)
	r.settle()
}

func (r *rig) announce(d ledger.Decision) {
	d.N = r.led.N + 1
	r.led.Apply(&d)
	h := wire.Header{Kind: wire.News, Job: r.pipe.Job, Timeline: r.led.Timeline, Seq: d.N}
	for k := range r.shards {
		r.toShard(k, h, d.Encode())
	}
	for _, s := range r.sessions {
		r.toWorker(s, h, d.Encode())
	}
}

func (r *rig) toShard(k int, h wire.Header, payload []byte) {
	m := wire.NewMessage(h, bytes.Clone(payload), nil)
	r.queue = append(r.queue, func() {
		if r.tamper == nil || r.tamper(m) {
			r.shardDid(k, r.shards[k].Handle(m, r.now))
		}
	})
}

func (r *rig) toWorker(s *Session, h wire.Header, payload []byte) {
	m := wire.NewMessage(h, bytes.Clone(payload), nil)
	r.queue = append(r.queue, func() {
		if r.intercept == nil || r.intercept(s, m) {
			r.send(s.Handle(m, r.now))
		}
	})
}

func (r *rig) send(outs []Out) {
	for _, o := range outs {
		if o.Shard < 0 {
			r.toCoord = append(r.toCoord, o.H)
		} else {
			r.toShard(o.Shard, o.H, o.Tail)
		}
	}
}

func (r *rig) shardDid(k int, outs []shard.Out) {
	for _, o := range outs {
		switch o.Kind {
		case shard.ToWorker, shard.ToWorkers:
			for _, s := range r.sessions {
				if o.Kind == shard.ToWorkers && !slices.Contains(o.Except, s.cfg.Worker) || s.cfg.Worker == o.Worker {
					r.toWorker(s, o.H, o.Tail)
				}
			}
		case shard.ToShard:
			r.toShard(o.Shard, o.H, o.Tail)
		case shard.ToCoord:
			r.toCoord = append(r.toCoord, o.H)
		case shard.SaveCheckpoint:
			r.saved[o.Cut.Step] = append(r.saved[o.Cut.Step], o.Sections...)
			r.queue = append(r.queue, func() { r.shardDid(k, r.shards[k].CheckpointSaved(o.Cut, r.now)) })
		case shard.LoadCheckpoint:
			r.queue = append(r.queue, func() { r.shardDid(k, r.shards[k].CheckpointLoaded(o.Cut, r.saved[o.Cut.Step], r.now)) })
		}
	}
}

// settle delivers messages until none is left.
func (r *rig) settle() {
	for len(r.queue) > 0 {
		next := r.queue[0]
		r.queue = r.queue[1:]
		next()
	}
}

// tick lets the timers of all sessions expire.
func (r *rig) tick() {
	r.now += time.Minute
	for _, s := range r.sessions {
		r.send(s.Tick(r.now))
	}
	r.settle()
}

// take returns the next work of a session, if it has any.
func (r *rig) take(s *Session) (Work, bool) {
	s.Rewound()
	if work, ok := s.Take(r.now); ok {
		return work, true
	}
	r.send(s.Advance(r.now))
	r.settle()
	return s.Take(r.now)
}

func (r *rig) lookup(s *Session, work *Work, lookups []Lookup) error {
	r.t.Helper()
	outs, err := s.Lookup(work, lookups, r.now)
	if err != nil {
		return err
	}
	r.send(outs)
	r.settle()
	done, err := s.LookedUp()
	if !done {
		r.t.Fatal("the lookup has not ended")
	}
	return err
}

func (r *rig) push(s *Session, c Contribution) error {
	outs, err := s.Push(c, r.now)
	r.send(outs)
	r.settle()
	return err
}

// train lets all sessions push what compute returns, for the steps before end.
func (r *rig) train(end uint64, compute func(s *Session, work *Work, rank int) Contribution) {
	r.t.Helper()
	for busy := true; busy; {
		busy = false
		for _, s := range r.sessions {
			work, ok := r.take(s)
			if !ok || work.Step >= end {
				continue
			}
			busy = true
			for _, rank := range work.Ranks {
				c := compute(s, &work, rank)
				c.Rank, c.Step, c.Version = rank, work.Step, work.Version
				if err := r.push(s, c); err != nil {
					r.t.Fatal(err)
				}
			}
		}
	}
}

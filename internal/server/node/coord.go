package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/internal/server/coord"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
	"tributary/internal/server/store"
)

// coordDriver runs a job's coordinator state machine on a goroutine and connects it to the network, the store and the
// clock.
type coordDriver struct {
	*loop[coord.Out]
	job        *jobRun
	c          *coord.Coordinator
	heartbeats heartbeats
	met        *metrics.Recorder
	runs       atomic.Bool
	rests      atomic.Bool   // the job has finished and the coordinator is idle
	wake       chan struct{} // wakes an idle coordinator
	resumed    atomic.Bool   // a user asked to resume, even if the decisions are unreadable
	joins      chan struct{} // semaphore for the workers that are being registered

	candidate  atomic.Bool   // no decision names this coordinator as the leader yet
	former     string        // the node of the previous coordinator
	silent     time.Duration // the time since the previous coordinator's last heartbeat
	versionsAt time.Duration // when askVersions last read the servers' leases
	asking     atomic.Bool   // that read has not ended

	formerBroker wire.SharedBroker // see [coord.Config]
}

// maxJoins limits how many workers are registered concurrently. If a thousand workers joined at once and each wrote to
// the store at the same time, all of them would time out.
const maxJoins = 16

func newCoordDriver(r *jobRun, met *metrics.Recorder) *coordDriver {
	return &coordDriver{loop: newLoop[coord.Out](1024), job: r, met: met, wake: make(chan struct{}, 1), joins: make(chan struct{}, maxJoins)}
}

// begin creates the coordinator state machine from the stored decisions in from, and loads the job's history.
func (d *coordDriver) begin(ctx context.Context, from *store.Decided) (err error) {
	cfg := coord.ConfigOf(d.job.pipe)
	cfg.Nonce, cfg.Node, cfg.Owners, cfg.Submitted = rand.Uint64(), d.job.node.opts.Name, d.job.rec.Owners, d.job.rec.Numerics
	cfg.Leader, cfg.Silent = d.job.rec.Coordinator, d.silent
	cfg.FormerBroker = d.formerBroker
	cfg.Echo, cfg.RestAfter = true, restAfter
	cfg.Clock = time.Now
	if d.job.node.opts.OneMachine {
		cfg.Copies, cfg.Replace = false, 0
	}
	cfg.Reached = cfg.StepsFor(d.met.Reached)
	if from.Record != nil {
		cfg.Reached = max(cfg.Reached, d.job.progress.in(from.Sum().Timeline))
	}
	cfg.Spec, cfg.Amendments, cfg.Secret = d.job.rec.Record, d.job.rec.Amendments, privacy.NewKey()
	d.c = coord.New(cfg, from.Record, from.Revision, d.now())
	d.met.Begins(d.c.Ledger().Timeline)
	if e, err := d.job.node.opts.Auth.Get(ctx, store.HistoryKey(d.job.rec.Name)); err == nil {
		d.met.Continue(e.Value)
	}
	return nil
}

// Run drives the coordinator, starting from the stored decisions in from. It returns when ctx is done, when another
// coordinator takes over, or when the job has finished and no longer receives requests.
func (d *coordDriver) Run(ctx context.Context, from *store.Decided) error {
	d.met.Open()
	d.job.note(d.job.reported, from.Record)
	defer d.met.Close()
	if err := d.begin(ctx, from); err != nil {
		return err
	}
	life, end := context.WithCancelCause(ctx)
	defer end(nil)
	g, ctx := errgroup.WithContext(life)
	name := d.job.rec.Name
	for subject, take := range map[string]func(from string, m *wire.Message){
		comm.CoordAll(name): func(_ string, m *wire.Message) {
			if asksCoordinator(m) {
				d.ask()
			}
			d.put(ctx, m)
		},
		comm.AliveAll(name): d.heartbeat,
		comm.ServersSubject(name, "*"): func(_ string, m *wire.Message) {
			if d.job.sameVersion(m) {
				d.put(ctx, m)
			} else {
				m.Release()
			}
		},
	} {
		sub, err := d.job.node.opts.Control.Subscribe(subject, func(subject string, m *wire.Message) {
			if err := comm.Allowed(subject, &m.Header); err != nil {
				d.job.log.Warn("refused", "subject", subject, "worker", m.Worker, "err", err)
				m.Release()
				return
			}
			take(comm.Sender(subject), m)
		})
		if err != nil {
			return fmt.Errorf("coordinator: %w", err)
		}
		defer sub.Unsubscribe()
	}
	do := func(outs []coord.Out) { d.do(ctx, g, outs) }
	d.loop.rests = func() bool { return d.c.Idle(d.now()) && d.met.IsKept() }
	d.runs.Store(true)
	defer d.runs.Store(false)
	g.Go(func() error {
		return d.run(ctx, d.c, do, func() {
			d.hear(do)
			d.keepHistory(ctx, g)
			d.askVersions(ctx, g)
			if d.candidate.Store(!d.c.Leads()); d.c.Deposed() {
				end(errDeposed)
			}
			if d.idle(d.done()) {
				end(errRest)
			}
		})
	})
	return cmp.Or(g.Wait(), context.Cause(life))
}

// statusWait is how long a status request waits for the coordinator before it returns the previous status.
const statusWait = 200 * time.Millisecond

// status returns the job's current status, or the last known one if the coordinator is idle or does not respond in
// time.
func (d *coordDriver) status(ctx context.Context) watch.Status {
	if d.runs.Load() {
		ctx, cancel := context.WithTimeout(ctx, statusWait)
		defer cancel()
		made := make(chan struct{})
		d.later(ctx, func() []coord.Out {
			d.met.SetStatus(d.c.Status(d.now()))
			close(made)
			return nil
		})
		select {
		case <-made:
		case <-ctx.Done():
		}
	}
	s := d.met.Status()
	if d.rests.Load() {
		s.Age = 0 // the status of a finished job cannot be stale
	}
	return s
}

// heartbeat stores a heartbeat for the coordinator's next tick, and restarts the ticks if they have stopped.
func (d *coordDriver) heartbeat(from string, m *wire.Message) {
	if c := wire.CarriedOf(&m.Header); m.Kind == wire.Alive && c.Travelled > 0 {
		d.met.Carried(c.Travelled, c.Saved)
	}
	d.heartbeats.take(from, m)
	signal(d.stirred)
}

// hear passes all queued messages and heartbeats to the coordinator. It runs before each tick, so that a sender with a
// queued message is not considered silent.
func (d *coordDriver) hear(do func([]coord.Out)) {
	for range len(d.inbox) {
		do(d.c.Handle(<-d.inbox, d.now()))
	}
	for _, m := range d.heartbeats.drain() {
		do(d.c.Handle(m, d.now()))
	}
	d.c.Connected(d.job.node.opts.Control.Connected(), d.now())
	d.stand()
}

// workersStay is how long a finished job waits for its workers to leave. One of them may still be evaluating the model.
const workersStay = 5 * time.Minute

// done reports whether the coordinator has no work left except to answer requests about the finished job.
func (d *coordDriver) done() bool {
	if d.c.Needed() || !d.met.IsKept() {
		return false
	}
	ended, _ := d.job.measures.read()
	return !d.c.HasWorkers() || time.Since(ended) > workersStay
}

// stand copies the job's current step and state to the metrics, and records whether the job has ended.
func (d *coordDriver) stand() {
	step, state := d.c.Progress()
	d.met.Progress(d.c.Ledger().Timeline, step, state)
	d.job.measures.noteEnd(d.c.Ledger())
}

// keepHistory writes the job's history of metrics and events to the store in the background, if it is due. That happens
// at checkpoints, so that the history survives this coordinator and its disk.
func (d *coordDriver) keepHistory(ctx context.Context, g *errgroup.Group) {
	h := d.met.ToKeep()
	if h == nil {
		return
	}
	g.Go(func() error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		b, err := h.Encode()
		if err == nil {
			_, err = bump(ctx, d.job.node.opts.Auth, store.HistoryKey(d.job.rec.Name), b)
		}
		if err != nil {
			d.job.log.Debug("metrics and events not stored; retrying soon", "err", err)
		}
		d.met.WasKept(err == nil)
		return nil
	})
}

func (d *coordDriver) do(ctx context.Context, g *errgroup.Group, outs []coord.Out) {
	o, name := &d.job.node.opts, d.job.rec.Name
	var never error
	for i := range outs {
		x := &outs[i]
		var err error
		switch x.Kind {
		case coord.ToWorker:
			// Use Control, because Data may still have a direct connection to an earlier process with this name, and
			// the joining worker would miss the message.
			err = o.Control.Publish(comm.WorkerSubject(name, x.Worker), &x.H, x.Tail)
		case coord.ToShard:
			err = o.Control.Publish(comm.ShardSubject(name, x.Shard, comm.Coordinator), &x.H, x.Tail)
		case coord.ToAll:
			err = o.Control.Publish(comm.DecisionsSubject(name), &x.H, x.Tail)
		case coord.Propose:
			proposed := *x
			g.Go(func() error { return d.propose(ctx, &proposed) })
		case coord.Recall:
			g.Go(func() error { return d.recall(ctx) })
		case coord.Recheck:
			g.Go(func() error { d.recheck(ctx); return nil })
		case coord.Enlist:
			worker, nonce := x.Worker, x.Nonce
			g.Go(func() error { d.enlist(ctx, worker, nonce); return nil })
		case coord.NoteLoss:
			d.met.Losses(x.Step, x.Losses)
		case coord.NoteStep:
			d.met.Named(x.Step, x.Text, x.Losses[0])
		case coord.NoteEvent:
			d.met.Happened(x.Event)
		case coord.NoteRound:
			d.met.RoundClosed(x.Round)
		case coord.Note:
			d.job.log.Info(x.Text)
		}
		if comm.Never(err) {
			d.job.log.Error("message can never be sent", "kind", x.H.Kind, "err", err)
			never = err
		} else if err != nil {
			d.job.log.Debug("not sent", "kind", x.H.Kind, "err", err)
		}
	}
	if never != nil {
		d.do(ctx, g, d.c.Unsendable(never, d.now()))
	}
}

// propose writes the record with a new decision to the store by compare-and-swap, and reports the result to the
// coordinator. After a conflict or a timeout it first gives the coordinator the currently stored record. It returns an
// error, which ends the coordinator, only if that record cannot be decoded.
func (d *coordDriver) propose(ctx context.Context, o *coord.Out) error {
	ctx2, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	before := store.Decided{Revision: o.Expect}
	revision, err := before.Replace(ctx2, d.job.node.opts.Auth, d.job.rec.Name, o.Tail)
	if err != nil {
		if rerr := d.recall(ctx); rerr != nil {
			return rerr
		}
		if !errors.Is(err, authority.ErrConflict) {
			d.job.log.Warn("decision not stored; retrying", "kind", o.Decision.Kind, "err", err)
			if why := d.unstored(err); why != "" {
				d.later(ctx, func() []coord.Out { d.c.Unstored(why); return nil })
			}
			ctl.Sleep(ctx, 200*time.Millisecond)
		}
	}
	d.later(ctx, func() []coord.Out {
		if led := d.c.Ledger(); revision > 0 && led.N+1 == o.Decision.N {
			d.decided(&ledger.Record{State: *led, Last: o.Decision})
		}
		return d.c.Decided(revision, d.now())
	})
	return nil
}

// decided writes a committed decision record to the job's metrics and its decision journal.
func (d *coordDriver) decided(rec *ledger.Record) {
	d.met.Decided(rec.Last)
	d.job.note(d.job.reported, rec)
}

// recall reads the job's decision record from the store and passes it to the coordinator. If the store does not
// respond, the coordinator repeats the request.
func (d *coordDriver) recall(ctx context.Context) error {
	ctx2, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s, err := d.job.readDecided(ctx2)
	if errors.Is(err, ledger.ErrDecision) {
		return err
	}
	if err != nil {
		d.job.log.Warn("decisions cannot be read now", "err", err)
		return nil
	}
	d.later(ctx, func() []coord.Out {
		if s.Record != nil && s.Last != nil {
			d.decided(s.Record)
		}
		return d.c.Recalled(s.Record, s.Revision, d.now())
	})
	return nil
}

// recheck reads the job's decision record, and passes it to the coordinator if it has further decisions.
func (d *coordDriver) recheck(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s, err := store.ReadDecided(limited, d.job.node.opts.Auth, d.job.rec.Name, d.job.first())
	if err != nil || s.Record == nil || s.Last == nil {
		return
	}
	d.later(ctx, func() []coord.Out {
		if s.Last.N <= d.c.Ledger().N {
			return nil
		}
		d.decided(s.Record)
		return d.c.Recalled(s.Record, s.Revision, d.now())
	})
}

// unstored returns a user-facing explanation of why a write to the store failed with err, or "" if the cause is
// unknown.
func (d *coordDriver) unstored(err error) string {
	why, specific, nc := "", false, comm.Raw(d.job.node.opts.Control)
	if nc != nil {
		why, specific = comm.AskBrokerTrouble(nc)
	}
	if errors.Is(err, authority.ErrFull) && !specific {
		why = "the broker's store is full"
	}
	return why
}

// enlist asks the store for the fencing token of a worker that registers. It runs in a goroutine of its own.
func (d *coordDriver) enlist(ctx context.Context, worker string, nonce uint64) {
	select {
	case d.joins <- struct{}{}:
		defer func() { <-d.joins }()
	case <-ctx.Done():
		return
	}
	ctx2, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	inc, err := bump(ctx2, d.job.node.opts.Auth, store.WorkerKey(d.job.rec.Name, worker), fmt.Appendf(nil, `{"nonce":%d}`, nonce))
	if err != nil {
		d.job.log.Warn("worker not registered; it will retry", "worker", worker, "err", err)
		if why := d.unstored(err); why != "" {
			d.later(ctx, func() []coord.Out { d.c.Unstored(why); return nil })
		}
	}
	d.later(ctx, func() []coord.Out { return d.c.Enlisted(worker, nonce, d.job.node.token(inc), d.now()) })
}

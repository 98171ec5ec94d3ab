package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/node/coord"
	"tributary/cluster/node/metrics"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/watch"
)

// coordDriver gives a job's coordinator a goroutine, the authority and the
// time.
type coordDriver struct {
	*loop[coord.Out]
	job        *jobRun
	c          *coord.Coordinator
	heartbeats heartbeats
	met        *metrics.Recorder
	runs       atomic.Bool
	rests      atomic.Bool   // the job has finished, see rest.go
	wake       chan struct{} // ends that
	resumed    atomic.Bool   // somebody wants the job to go on whatever cannot be read
	joins      chan struct{} // has room for those that are being enlisted

	candidate  atomic.Bool   // no decision names it yet
	former     string        // the node whose place it takes,
	silent     time.Duration // and how long that had been silent
	versionsAt time.Duration // see askVersions
}

// maxJoins is how many workers are enlisted at a time. If a thousand join at once, and
// each asks the authority by itself, none has an answer in time.
const maxJoins = 16

func newCoordDriver(r *jobRun, met *metrics.Recorder) *coordDriver {
	return &coordDriver{loop: newLoop[coord.Out](1024), job: r, met: met, wake: make(chan struct{}, 1), joins: make(chan struct{}, maxJoins)}
}

// begin makes the coordinator that goes on from the record.
func (d *coordDriver) begin(ctx context.Context, from *admin.Decided) (err error) {
	cfg := coord.ConfigOf(d.job.pipe.Plan())
	cfg.Nonce, cfg.Node, cfg.Owners, cfg.Submitted = rand.Uint64(), d.job.node.opts.Name, d.job.rec.Owners, d.job.rec.Numerics
	cfg.Leader, cfg.Silent = d.job.rec.Coordinator, d.silent
	cfg.Echo, cfg.RestAfter = true, restAfter
	if d.job.node.opts.OneMachine {
		cfg.Copies, cfg.Replace = false, 0
	}
	cfg.Reached = d.met.Reached * max(1, cfg.Phases)
	if cfg.Spec, err = d.job.rec.Encode(); err != nil {
		return err
	}
	d.c = coord.New(cfg, from.Record, from.Revision, d.now())
	d.met.Begins(d.c.Ledger().Timeline)
	if e, err := d.job.node.opts.Auth.Get(ctx, admin.HistoryKey(d.job.rec.Name)); err == nil {
		d.met.Continue(e.Value)
	}
	return nil
}

// Run drives the coordinator from the record on until ctx ends, or until the job has finished
// and nobody asks for it.
func (d *coordDriver) Run(ctx context.Context, from *admin.Decided) error {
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
	d.loop.rests = func() bool { return d.c.Resting(d.now()) && d.met.IsKept() }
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

// statusWait is how long the coordinator has to say how the job stands, before people are
// told what it said last.
const statusWait = 200 * time.Millisecond

// status is how the job stands.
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
		s.Age = 0 // it stands still
	}
	return s
}

// heartbeat keeps a heartbeat for the next tick.
func (d *coordDriver) heartbeat(from string, m *wire.Message) {
	d.heartbeats.take(from, m)
	signal(d.stirred)
}

// hear takes what was said before somebody may count as silent.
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

// workersStay is how long after its end a finished job waits for its workers, one of which
// may still measure the model.
const workersStay = 5 * time.Minute

// done reports whether nothing is left to do but to tell how the job ended.
func (d *coordDriver) done() bool {
	if d.c.Needed() || !d.met.IsKept() {
		return false
	}
	ended, _ := d.job.measures.read()
	return !d.c.HasWorkers() || time.Since(ended) > workersStay
}

// stand takes note of where the job is.
func (d *coordDriver) stand() {
	step, state := d.c.Progress()
	d.met.Progress(d.c.Ledger().Timeline, step, state)
	d.job.measures.noteEnd(d.c.Ledger())
}

// keepHistory stores the history of the job beside its record at checkpoints, so that it
// outlives this coordinator and its disk.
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
			_, err = bump(ctx, d.job.node.opts.Auth, admin.HistoryKey(d.job.rec.Name), b)
		}
		if err != nil {
			d.job.log.Debug("curves and events not kept; tried again soon", "err", err)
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
			// Not on Data, which may know a shorter way to an earlier process of the name
			// and would not tell the one that joins.
			err = o.Control.Publish(comm.WorkerSubject(name, x.Worker), &x.H, x.Tail)
		case coord.ToShard:
			err = o.Control.Publish(comm.ShardSubject(name, x.Shard, comm.Coordinator), &x.H, x.Tail)
		case coord.ToAll:
			err = o.Control.Publish(comm.NewsSubject(name), &x.H, x.Tail)
		case coord.Propose:
			proposed := *x
			g.Go(func() error { return d.propose(ctx, &proposed) })
		case coord.Recall:
			g.Go(func() error { return d.recall(ctx) })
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
			d.job.log.Error("can never be sent", "kind", x.H.Kind, "err", err)
			never = err
		} else if err != nil {
			d.job.log.Debug("not sent", "kind", x.H.Kind, "err", err)
		}
	}
	if never != nil {
		d.do(ctx, g, d.c.Unsendable(never, d.now()))
	}
}

// propose puts the record with a new decision in the place of the one before. If somebody else
// was first, or a time-out leaves it open, the coordinator hears what stands now. A record that
// cannot be read ends the coordinator: nobody can go on from it.
func (d *coordDriver) propose(ctx context.Context, o *coord.Out) error {
	ctx2, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	before := admin.Decided{Revision: o.Expect}
	revision, err := before.Replace(ctx2, d.job.node.opts.Auth, d.job.rec.Name, o.Tail)
	if err != nil {
		if rerr := d.recall(ctx); rerr != nil {
			return rerr
		}
		if !errors.Is(err, authority.ErrConflict) {
			d.job.log.Warn("decision not made; trying again", "kind", o.Decision.Kind, "err", err)
			if why := d.unstored(err); why != "" {
				d.later(ctx, func() []coord.Out { d.c.Unstored(why); return nil })
			}
			admin.Pause(ctx, 200*time.Millisecond)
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

// decided takes note of a record that stands.
func (d *coordDriver) decided(rec *ledger.Record) {
	d.met.Decided(rec.Last)
	d.job.note(d.job.reported, rec)
}

// recall reads the record. When the authority does not answer, the coordinator asks again.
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

// unstored says, for people, why the authority did not take a change.
func (d *coordDriver) unstored(err error) string {
	why, nc := "", comm.Raw(d.job.node.opts.Control)
	if nc != nil {
		why = comm.BrokerTrouble(nc)
	}
	if errors.Is(err, authority.ErrFull) && !strings.Contains(why, "cannot store") { // which says more
		why = "the broker's store is full"
	}
	return why
}

func (d *coordDriver) enlist(ctx context.Context, worker string, nonce uint64) {
	select {
	case d.joins <- struct{}{}:
		defer func() { <-d.joins }()
	case <-ctx.Done():
		return
	}
	ctx2, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	inc, err := bump(ctx2, d.job.node.opts.Auth, admin.WorkerKey(d.job.rec.Name, worker), fmt.Appendf(nil, `{"nonce":%d}`, nonce))
	if err != nil {
		d.job.log.Warn("worker not enlisted; it will ask again", "worker", worker, "err", err)
		if why := d.unstored(err); why != "" {
			d.later(ctx, func() []coord.Out { d.c.Unstored(why); return nil })
		}
	}
	d.later(ctx, func() []coord.Out { return d.c.Enlisted(worker, nonce, d.job.node.token(inc), d.now()) })
}

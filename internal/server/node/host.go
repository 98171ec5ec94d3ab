package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/wake"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
	"tributary/internal/server/roster"
)

// hostDriver connects a job's host state machine, which decides what this server runs for the job, to the network, the
// clock and the store. It starts and stops the shards and the coordinator as the host directs.
type hostDriver struct {
	job         *jobRun
	ctx         context.Context // parent of all goroutines that the driver starts
	start       time.Time
	work        sync.WaitGroup
	stirred     chan struct{} // wakes the host of a job that has ended
	files       *transfers
	news        newsFeed
	reassuredAt atomic.Int64 // see [hostDriver.claimReassurance]
	resting     atomic.Bool  // the host's last reported value of Resting
	unjournaled atomic.Int32 // the number of writes to the journal that have not returned

	mu        sync.Mutex
	h         *host.Host    // guarded by mu, as are all fields below
	shards    map[int]*task // the most recently started task of each shard
	coord     *task
	journaled chan struct{} // closed when the latest write to the journal has returned; nil before the first
	listing   bool          // a listing of the folder is in progress
	relist    bool          // another listing was requested
	failures  int           // the number of shard failures, for the backoff
	woken     chan struct{} // closed when the job stops being idle; nil unless it is idle
}

// task is a handle for canceling a goroutine and waiting for it. A nil task counts as ended.
type task struct {
	cancel     context.CancelFunc
	ended      chan struct{}
	reassigned chan<- *ledger.State // of a shard; see [assignment]
	handedOver chan<- ledger.Part   // likewise
}

// after starts a task that calls f once the task before has ended. before may be nil.
func (d *hostDriver) after(before *task, f func(context.Context)) *task {
	ctx, cancel := context.WithCancel(d.ctx)
	t := &task{cancel: cancel, ended: make(chan struct{})}
	d.work.Go(func() {
		defer close(t.ended)
		defer cancel()
		if before != nil {
			<-before.ended
		}
		if ctx.Err() == nil {
			f(ctx)
		}
	})
	return t
}

// runHost runs the job's host state machine on this node, with its subscriptions and ticks, until ctx is done.
func (r *jobRun) runHost(ctx context.Context) error {
	o, name := &r.node.opts, r.rec.Name
	ctx, cancel := context.WithCancel(ctx)
	d := &hostDriver{job: r, ctx: ctx, start: time.Now(), stirred: make(chan struct{}, 1), shards: map[int]*task{}, files: newTransfers(r)}
	d.h = host.New(host.Config{Terms: r.pipe.Terms, Self: r.node.nextRun(), Owners: r.rec.Owners,
		Coordinator: r.rec.Coordinator, OneMachine: o.OneMachine, Echo: true, Standby: o.Standby}, 0)
	defer r.node.outbox.remove(d)
	defer r.node.interest.set(d, false, false)
	defer d.files.copies.drop(func(ledger.Part) bool { return true })
	defer d.work.Wait()
	defer d.look(func(*host.Host) { cancel() }) // under the lock, so that no task starts afterwards
	if err := r.folder().CleanAll(); err != nil {
		r.log.Warn("incomplete checkpoints not removed", "err", err)
	}
	for _, subject := range []string{comm.DecisionsSubject(name), comm.ServersSubject(name, "*")} {
		sub, err := o.Control.Subscribe(subject, d.hear)
		if err != nil {
			return err
		}
		defer sub.Unsubscribe()
	}
	r.host.Store(d)
	defer r.host.Store(nil)
	for ctx.Err() == nil {
		if err := d.tick(); err != nil {
			return err
		}
		from, err := called(ctx, o.Control, comm.CoordAll(name), asksCoordinator, d.stirred)
		if err != nil {
			return err
		}
		if from != "" {
			d.call((*host.Host).Wake)
		}
	}
	return nil
}

// tick ticks the host periodically and serves checkpoint file requests, until the host goes to sleep or the driver
// stops.
func (d *hostDriver) tick() error {
	n := d.job.node
	sub, err := n.opts.Data.Subscribe(comm.FilesSubject(d.job.rec.Name, n.opts.Name, "*"), d.files.handle)
	if err != nil {
		return err
	}
	defer sub.Unsubscribe()
	for asleep := false; ; {
		every := tickEvery
		d.call(func(h *host.Host, now time.Duration) []host.Out {
			h.Offer(n.offerFor(d.job))
			h.SetUnfit(n.unfit())
			if d.job.bytesMoved.Swap(false) {
				h.BytesMoved(now)
			}
			outs := h.Tick(n.opts.Control.Connected(), now)
			if by, is := h.Superseded(); is && n.lease.Load() > by.Process { // the superseding process has ended
				outs = append(outs, h.Failed(n.nextRun(), now)...)
			}
			if how := n.leaving.Load(); how != stays {
				outs = append(outs, n.tellToLeave(h, how, now)...)
			}
			d.job.measures.noteEnd(h.Ledger())
			asleep = h.Asleep()
			if h.Calm() {
				every = roster.BeatEvery
			}
			return outs
		})
		if asleep || !ctl.Sleep(d.ctx, wake.Next(every)) {
			return nil
		}
	}
}

var ownVersions = protocol.OwnVersions().String()

// sameVersion reports false if m is the heartbeat of a server whose versions are incompatible with this server's for
// the job, and true for all other messages.
func (r *jobRun) sameVersion(m *wire.Message) bool {
	return m.Kind != wire.Serving || m.Text == ownVersions || protocol.ReadVersions(m.Text).Check("", "", r.pipe.Federated) == nil
}

func (d *hostDriver) hear(subject string, m *wire.Message) {
	allowed := comm.Allowed(subject, &m.Header) == nil && d.job.sameVersion(m)
	if allowed && m.Kind != wire.Serving {
		d.news.publish(m)
	}
	if !allowed || !d.call(func(h *host.Host, now time.Duration) []host.Out { return h.Handle(m, now) }) {
		m.Release()
	}
}

// look calls f with the host state machine while holding its lock.
func (d *hostDriver) look(f func(*host.Host)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f(d.h)
}

// call calls f with the host and the current time under the lock, and performs the outputs that f returns. It returns
// false without calling f if the driver has stopped.
func (d *hostDriver) call(f func(*host.Host, time.Duration) []host.Out) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil {
		return false
	}
	for _, x := range f(d.h, time.Since(d.start)) {
		d.doLocked(x)
	}
	d.job.node.interest.set(d, !d.h.Asleep(), d.h.NeedsRepeats())
	if d.noteRestLocked(); d.h.Asleep() {
		d.job.node.outbox.remove(d)
	} else {
		signal(d.stirred)
	}
	return true
}

// signal sends on the buffered channel c without blocking. It does nothing if a signal is already pending.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (d *hostDriver) doLocked(x host.Out) {
	r := d.job
	switch x.Kind {
	case host.ToServers:
		x.H.Text = ownVersions
		x.H.Broker = comm.UplinkOf(r.node.opts.Control).Broker
		if r.node.outbox.put(d, &x.H, x.Tail); x.Repeats {
			return
		}
		if err := r.node.opts.Control.Publish(comm.ServersSubject(r.rec.Name, x.H.Worker), &x.H, x.Tail); err != nil {
			r.log.Debug("not sent", "kind", x.H.Kind, "err", err)
		}
	case host.Recall:
		d.work.Go(d.recall)
	case host.Journal:
		d.journalLocked(x.Record)
	case host.Start, host.Reopen:
		a := assignment{id: x.Shard, self: x.Self, from: &x.Record.State, past: x.Kind == host.Reopen, first: x.Record.Epochs[x.Shard],
			reassigned: make(chan *ledger.State, 1), handedOver: make(chan ledger.Part, 1)}
		d.shards[x.Shard] = d.after(d.shards[x.Shard], func(ctx context.Context) { d.serve(ctx, a) })
		d.shards[x.Shard].reassigned = a.reassigned
		d.shards[x.Shard].handedOver = a.handedOver
	case host.Reassign: // It occurs at most once after each Start.
		d.shards[x.Shard].reassigned <- &x.Record.State
	case host.Stop:
		d.shards[x.Shard].cancel()
	case host.HandOver:
		d.handOverLocked(x.Part)
	case host.FetchCopy:
		needed := d.files.copies.expect(d.ctx, x.Part).needed
		d.work.Go(func() { d.fetchCopy(needed, x.Part, x.From) })
	case host.DropCopy:
		d.files.copies.drop(func(p ledger.Part) bool { return p == x.Part })
	case host.Lead:
		d.coord = d.after(d.coord, func(ctx context.Context) { d.lead(ctx, x) })
	case host.Resign:
		d.coord.cancel()
	case host.Rouse:
		if cd := r.coordinator(); cd != nil {
			cd.ask()
			if cd.rests.Load() {
				signal(cd.wake)
			}
		}
	case host.List:
		d.listLocked()
	case host.Fetch:
		d.work.Go(func() { d.fetch(x.Part, x.From) })
	}
}

// recall reads the job's decision record from the store and passes it to the host. If the store does not respond, the
// host repeats the request. Reporting a corrupt record is left to the coordinator.
func (d *hostDriver) recall() {
	r := d.job
	ctx, cancel := context.WithTimeout(d.ctx, 5*time.Second)
	defer cancel()
	s, err := r.readDecided(ctx)
	if err != nil && !errors.Is(err, ledger.ErrDecision) {
		r.log.Debug("decisions cannot be read now", "err", err)
		return
	}
	if err == nil {
		r.note(r.journal, s.Record)
		r.arrived.Do(func() {
			if r.keepArrivals(s.Sum()); s.Revision == 0 && len(r.mine) > 0 && past(s) == nil {
				d.work.Go(func() { r.warnMixed(d.ctx) })
			}
		})
	}
	d.call(func(h *host.Host, now time.Duration) []host.Out { return h.Recalled(s.Record, now) })
}

// serve runs the shard that a names until ctx is done. If the shard fails, serve waits for an exponential backoff and
// then reports the failure to the host, which requests a new timeline.
func (d *hostDriver) serve(ctx context.Context, a assignment) {
	err := d.job.serveShard(ctx, d, a)
	if ctx.Err() == nil && !errors.Is(err, errUnread) {
		var again time.Duration
		d.look(func(*host.Host) { again, d.failures = min(firstPause<<min(d.failures, 8), lastPause), d.failures+1 })
		d.job.failed(fmt.Sprintf("shard %d", a.id))(err, again)
		ctl.Sleep(ctx, again)
	}
	d.call(func(h *host.Host, now time.Duration) []host.Out {
		if ctx.Err() != nil {
			return nil
		}
		return h.Failed(d.job.node.nextRun(), now)
	})
}

// lead runs the job's coordinator on this node until ctx is done or another coordinator takes over, which it reports to
// the host.
func (d *hostDriver) lead(ctx context.Context, turn host.Out) {
	d.job.keepCoordinator(ctx, turn.Silent, turn.Broker)
	d.call(func(h *host.Host, now time.Duration) []host.Out {
		if ctx.Err() != nil {
			return nil
		}
		return h.Deposed(now)
	})
}

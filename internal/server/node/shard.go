package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/trace"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/internal/server/host"
	"tributary/layout"
	"tributary/shard"
)

// assignment is a replica of a shard that the host has started on this server.
type assignment struct {
	id   int
	self ledger.Server
	from *ledger.State // the ledger state that the shard starts from
	past bool          // the shard only serves the model of a finished job
	// first is the epoch under which the host started the replica.
	first uint64
	// reassigned receives the ledger state in which the replica has become the shard's only one.
	reassigned chan *ledger.State
	// handedOver receives the name of the copy that the replica must leave when it stops.
	handedOver chan ledger.Part
}

// shardDriver runs the primary, the backup or the only replica of a shard on a goroutine, and connects it to the
// network, its checkpoint files and the clock.
type shardDriver struct {
	*loop[shard.Out]
	assignment
	job      *jobRun
	epoch    uint64 // A promotion changes it before the shard serves workers.
	host     *hostDriver
	shards   int // the job's number of shards in that state
	needs    func(section string, r layout.Range) bool
	stop     func(error) // ends Run with a reason
	rep      *replica.Replica
	stream   stream
	store    checkpointStore
	loadErr  string // the last logged error from loading a checkpoint
	unsaved  bool   // a failure to save a checkpoint has been logged
	unmarked bool   // the replica has started from memory, and has not claimed the folder yet
	rates    bool   // ignored rates of clients have been logged
	inflow   inflow
	work     *fileWork

	dropping    sync.Mutex         // held while old checkpoints are removed
	withdrawing sync.WaitGroup     // counts the removal that must precede the next write
	endLoad     context.CancelFunc // ends the latest attempt to load a checkpoint
	file        *checkpoint.Writer // the unfinished checkpoint file, or nil; only the write in progress uses it
	fileSince   time.Time
	fileBytes   int64 // the size of the sections that were passed to that file

	audience atomic.Pointer[audience]
	usedAt   atomic.Int64 // when the last message other than a broadcast arrived

	view    uint64   // the rank assignment for which inboxes was computed
	inboxes []string // subjects of the workers that serve ranks
}

// Run drives the shard until ctx ends, and waits for what was being written.
// Messages that are still in its inbox are then dropped, and their senders retry.
func (d *shardDriver) Run(ctx context.Context) error {
	life, end := context.WithCancelCause(ctx)
	defer end(nil)
	d.stop = end
	g, ctx := errgroup.WithContext(life)
	defer d.end(d.rep.Close)
	defer d.leaveCopy()
	defer func() { d.file.Discard() }()
	var subs []comm.Subscription
	defer func() {
		for _, sub := range subs {
			sub.Unsubscribe()
		}
	}()
	serve := func() error {
		sub, err := d.serve(ctx, g)
		if err == nil {
			subs = append(subs, sub)
		}
		return err
	}
	if d.rep.Role() != replica.Backup {
		if err := serve(); err != nil {
			return err
		}
	}
	if d.rep.Peer() != "" {
		if sub, err := d.joinStream(ctx, g, serve); err != nil {
			end(err)
		} else {
			subs = append(subs, sub)
		}
	}
	states := stateMemory{job: d.job}
	defer states.set(0)
	do := func(outs []shard.Out) {
		states.observe(d.rep.Shard(), d.shards, outs, d.now())
		d.noteAudience(d.rep.Shard().Ledger())
		d.logIgnoredRates()
		d.do(ctx, g, outs)
	}
	if !d.past {
		do(d.rep.Start(d.from, d.now()))
	} else {
		d.ask()
		do(d.rep.Reopen(d.from, d.now()))
	}
	g.Go(func() error {
		return d.run(ctx, paced{d}, do, func() {
			if d.idle(!d.rep.Shard().Needed()) {
				end(errRest)
			}
		})
	})
	return cmp.Or(g.Wait(), context.Cause(life))
}

// logIgnoredRates warns, once, that a round has not used the rates of its clients. The first shard speaks for all.
func (d *shardDriver) logIgnoredRates() {
	if d.id == 0 && !d.rates && d.rep.Shard().RatesIgnored() {
		d.rates = true
		d.job.log.Warn("the learning rates that clients pushed are ignored: they count only if all clients of a round send the same ones, and never in a private job")
	}
}

// serve subscribes to the shard's messages and starts its heartbeats. A backup does so only when it is promoted. The
// caller must end the subscription.
func (d *shardDriver) serve(ctx context.Context, g *errgroup.Group) (comm.Subscription, error) {
	o, name := &d.job.node.opts, d.job.rec.Name
	take := func(subject string, m *wire.Message) {
		if !d.vouched(subject, m) {
			m.Release()
			return
		}
		if m.Kind == wire.AskAddress {
			d.host.tellAddress(d.id, d.first, m)
			m.Release()
			return
		}
		switch {
		case reads(m):
			d.ask()
		case d.past && comm.Sender(subject) == comm.Coordinator: // a resumed job starts a new shard
			m.Release()
			return
		}
		if !d.admit(m) {
			return
		}
		d.usedAt.Store(int64(d.now()))
		d.evictIfTight(m)
		o.Trace.Note(trace.Arrived, &m.Header, len(m.Tail))
		d.put(ctx, m)
	}
	sub, err := o.Data.Subscribe(comm.ShardAll(name, d.id), take)
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", d.id, err)
	}
	if !d.past {
		g.Go(d.host.news.subscribe(ctx, func(m *wire.Message) {
			o.Trace.Note(trace.Arrived, &m.Header, len(m.Tail))
			d.put(ctx, m)
		}))
		g.Go(func() error { return d.sayAlive(ctx) })
		if d.noteAudience(d.from); d.job.pipe.Closing.Fragments == 0 { // learners do not wait for shards
			g.Go(func() error { d.reassure(ctx); return nil })
		}
	}
	return sub, nil
}

// vouched reports whether m is allowed on its subject ([comm.Routes]). If it is not, vouched logs it and sends an error
// to the sender that the subject names.
func (d *shardDriver) vouched(subject string, m *wire.Message) bool {
	err := comm.Allowed(subject, &m.Header)
	if err == nil {
		return true
	}
	if m.Kind == wire.Input || m.Kind == wire.Received {
		d.stream.refused.Add(1)
	}
	name := d.job.rec.Name
	d.job.log.Warn("refused", "shard", d.id, "subject", subject, "worker", m.Worker, "err", err)
	h := wire.Header{Kind: wire.Ack, Job: name, Shard: uint32(d.id), Rank: m.Rank, Step: m.Step, Chunk: m.Chunk, Code: wire.ErrForbidden, Text: err.Error()}
	if err := d.job.node.opts.Data.Publish(comm.WorkerSubject(name, comm.Sender(subject)), &h, nil); err != nil {
		d.job.log.Debug("not sent", "kind", h.Kind, "err", err)
	}
	return false
}

// listeners returns the inbox subjects of the workers that currently serve ranks, which all need new parameters.
func (d *shardDriver) listeners() []string {
	if led := d.rep.Shard().Ledger(); led.View != d.view {
		d.view, d.inboxes = led.View, d.inboxes[:0]
		for _, m := range led.Ranks {
			if m.Worker != "" {
				d.inboxes = append(d.inboxes, comm.WorkerSubject(d.job.rec.Name, m.Worker))
			}
		}
		slices.Sort(d.inboxes)
		d.inboxes = slices.Compact(d.inboxes)
	}
	return d.inboxes
}

// broadcast sends the output x to all workers that need it from this server.
func (d *shardDriver) broadcast(x *shard.Out) error {
	name, inboxes := d.job.rec.Name, d.listeners()
	var except []string
	for _, worker := range x.Except {
		except = append(except, comm.WorkerSubject(name, worker))
	}
	if len(except) > 0 {
		inboxes = slices.DeleteFunc(slices.Clone(inboxes), func(inbox string) bool { return slices.Contains(except, inbox) })
	}
	return comm.CastExcept(d.job.node.opts.Data, comm.ParamsSubject(name), &x.H, x.Tail, inboxes, except)
}

// tellAddress replies to a worker's request m with the address for a direct connection to shard k. It does not reply if
// the worker belongs to another submission, or knows a later timeline or epoch in which the shard may have moved. first
// is the epoch under which the host started the shard.
func (d *hostDriver) tellAddress(k int, first uint64, m *wire.Message) {
	owns, epoch, r := false, uint64(0), d.job
	var mark wire.HandedOver
	var sockets wire.Sockets
	d.look(func(h *host.Host) {
		led := h.Ledger()
		sockets.Count = socketsFor(r.pipe, led, len(h.Placement().Servers))
		if owns = m.Timeline <= led.Timeline && h.Runs(k, first); owns && r.pipe.Backups {
			epoch = led.Epochs[k]
			mark.Is = led.LastHandover != nil && led.LastHandover.Decision == epoch
		}
	})
	if !owns || m.Epoch > epoch && r.pipe.Backups || m.OtherSubmission(r.pipe.Submission) {
		return
	}
	o, name := &r.node.opts, r.rec.Name
	h := wire.Header{Kind: wire.Address, Job: name, Submission: r.pipe.Submission, Shard: uint32(k), Epoch: epoch, Text: o.Direct,
		Ranks: uint32(r.pipe.Workers)}
	mark.Put(&h)
	sockets.Put(&h)
	var token []byte
	if o.Grant != nil {
		token = []byte(r.grant(direct.AccessRequest{Name: m.Worker, Session: m.Seq}))
	} else if o.Access != nil {
		token = []byte(o.Access(name, m.Worker))
	}
	if err := o.Data.Publish(comm.WorkerSubject(name, m.Worker), &h, token); err != nil {
		r.log.Debug("not sent", "shard", k, "kind", h.Kind, "err", err)
	}
}

// do performs the shard's outputs: it sends messages, and saves, loads or removes checkpoints. A message that cannot be
// sent counts as lost, and its recipient repeats the request.
func (d *shardDriver) do(ctx context.Context, g *errgroup.Group, outs []shard.Out) {
	o, name := &d.job.node.opts, d.job.rec.Name
	var never error
	for i := range outs {
		x := &outs[i]
		span := o.Trace.Begin(&x.H, len(x.Tail))
		var err error
		switch x.Kind {
		case shard.ToWorker:
			send := o.Data.Publish
			if x.Stays {
				send = func(subject string, h *wire.Header, payload []byte) error {
					return comm.Share(o.Data, subject, h, payload, 1)
				}
			}
			err = send(comm.WorkerSubject(name, x.Worker), &x.H, x.Tail)
		case shard.ToWorkers:
			err = d.broadcast(x)
		case shard.ToCoord:
			if d.past { // the coordinator does not know about this shard
				continue
			}
			d.job.progress.note(&x.H)
			err = o.Control.Publish(comm.CoordSubject(name, comm.ShardSender(d.id)), &x.H, x.Tail)
		case shard.ToShard:
			err = o.Data.Publish(comm.ShardSubject(name, x.Shard, comm.ShardSender(d.id)), &x.H, x.Tail)
		case replica.ToPeer:
			err = d.toPeer(x)
		case replica.Withdraw:
			d.withdraw(g, x.Cut)
		case shard.SaveCheckpoint:
			d.save(ctx, g, *x)
		case shard.LoadCheckpoint:
			d.load(ctx, g, x.Cut, x.InMemory)
		case shard.DropCheckpoints:
			d.drop(g, x.Kept)
		}
		span.End(trace.Sent)
		if comm.Never(err) {
			d.job.log.Error("message can never be sent", "shard", d.id, "kind", x.H.Kind, "err", err)
			never = err
		} else if err != nil {
			d.job.log.Debug("not sent", "shard", d.id, "kind", x.H.Kind, "err", err)
		}
	}
	if never != nil {
		d.do(ctx, g, d.rep.Unsendable(never, d.now()))
	}
}

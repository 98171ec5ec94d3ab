package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/trace"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
)

// Options has the fields of [tributary/client.Options], which explains those for users.
type Options struct {
	Conn, Control comm.Conn
	Job           string
	Worker        string
	Replace       bool
	Logger        *slog.Logger
	Submission    job.SubmissionID
	Open          func(record []byte) (*plan.Worker, error)
	OnWait        func(text string)
	OnWarning     func(text string)
	JoinTimeout   time.Duration
	SiteKeys      *SiteKeys
	StepTimeout   *time.Duration
	OnStall       func(Stall)

	// JobExists says that the job was submitted, so a coordinator that does not answer yet is starting. The worker then
	// does not report the wait for the job's start during its first five seconds.
	JobExists bool
	// Mapped declares that another process maps the worker's memory; see [Worker.Parts] and [Buffer]. On Linux the
	// memory can always be mapped.
	Mapped bool
	// Packed is for a worker that passes its vectors to a script with a bfloat16 model. If the job has a
	// [plan.Worker.Packing], Pull returns [Work.Packed] in place of Params.
	Packed bool
	// Trace, if set, records when this worker sends, receives and handles tensors.
	Trace *trace.Log
	// WaitsElsewhere, if set, reports whether the application is waiting for other processes outside of this worker's
	// methods, so that the time does not count as a stall. It must not block or call the worker.
	WaitsElsewhere func() bool
}

// Ended is the error with which [Join] fails if it learns that the job has ended. It wraps [ErrDone] or [ErrStopped].
type Ended struct {
	Ledger ledger.State // the job's final state, which [Worker.Ledger] would have returned
	err    error
}

// Error returns a message that says how the job has ended.
func (e *Ended) Error() string { return e.err.Error() }

// Unwrap returns an error that matches [ErrDone] or [ErrStopped].
func (e *Ended) Unwrap() error { return e.err }

// Join implements [tributary/client.Join]. If it learns that the job has ended, its error wraps [*Ended].
func Join(ctx context.Context, o Options) (*Worker, error) {
	if o.Worker == "" {
		o.Worker = comm.CredsOf(o.Conn).WorkerName()
	}
	if err := comm.ValidToken(o.Worker); err != nil {
		return nil, fmt.Errorf("join: worker name: %w", err)
	}
	if comm.ReservedWorker(o.Worker) {
		return nil, fmt.Errorf("join: worker name %q is reserved for servers; choose another", o.Worker)
	}
	if err := comm.ValidToken(o.Job); err != nil {
		return nil, fmt.Errorf("join: job name: %w", err)
	}
	if o.Conn == nil {
		return nil, errors.New("join: no connection: set Options.Conn, for example to what comm.DialNATS returns")
	}
	if err := comm.CredsOf(o.Conn).CheckWorker(o.Job, o.Worker); err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	if err := o.readStepTimeout(); err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnWait == nil {
		o.OnWait = func(t string) { o.Logger.Info("waiting", "for", t) }
	}
	if o.JoinTimeout == 0 {
		o.JoinTimeout = time.Minute
	}
	if o.Open == nil {
		o.Open = plan.Open
	}
	if o.Control == nil {
		o.Control = o.Conn
	}
	w := &Worker{opts: o, start: time.Now(), inbox: make(chan *wire.Message, 1024), calls: make(chan func()),
		quit: make(chan struct{}), ended: make(chan struct{}), states: map[int][]byte{}}
	w.memory.heap, w.memory.mapped = runtime.GOOS != "linux" && !o.Mapped, o.Mapped
	w.ses = NewSession(SessionConfig{Job: o.Job, Submission: o.Submission, Worker: o.Worker, Nonce: rand.Uint64() | 1, Replace: o.Replace, Open: o.Open,
		ServerAddress: w.serverAddress, LANServer: w.lanServer, OverTCP: w.overTCP, Reaches: w.reaches,
		Alloc: w.memory.version, Place: w.memory.place, Buffer: w.memory.buffer, Drop: w.memory.drop, Unsummed: true,
		SiteKeys: o.SiteKeys, Packed: o.Packed})
	w.close = sync.OnceValue(w.unsubscribe)
	w.heartbeat.set(w.ses)
	// Subscribe to the inbox after the parameters: servers assume that a worker that listens on its inbox also receives
	// broadcasts.
	for _, x := range []struct {
		conn    comm.Conn
		subject string
	}{{o.Conn, comm.ParamsSubject(o.Job)}, {o.Conn, comm.WorkerSubject(o.Job, o.Worker)}, {o.Control, comm.DecisionsSubject(o.Job)}} {
		sub, err := comm.SubscribeInto(x.conn, x.subject, w.ses.Destination, w.receive)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("join: %w", err), w.close())
		}
		w.subs = append(w.subs, sub)
	}
	go w.run()
	w.others.Go(w.beat)
	err := w.untilMember(ctx)
	if err == nil {
		err = w.subscribeToPeers()
	}
	if err == nil {
		err = w.call(ctx, w.offloadTasks)
	}
	if err != nil {
		w.Close()
		return nil, fmt.Errorf("join %q: %w", o.Job, err)
	}
	return w, nil
}

func (w *Worker) untilMember(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.opts.JoinTimeout)
	defer cancel()
	var err error
	werr := w.wait(ctx, func() bool {
		err = w.ses.Err()
		if errors.Is(err, ErrDone) || errors.Is(err, ErrStopped) {
			err = &Ended{Ledger: w.ses.led.State, err: err}
		}
		return err != nil || w.ses.inc != 0
	})
	if errors.Is(werr, context.DeadlineExceeded) {
		return fmt.Errorf("gave up after %v: %s", w.opts.JoinTimeout, w.Waiting())
	}
	return errors.Join(err, werr)
}

// Close implements [tributary/client.Worker.Close].
func (w *Worker) Close() error {
	w.once.Do(func() { close(w.quit) })
	<-w.ended
	w.others.Wait()
	return w.close()
}

func (w *Worker) unsubscribe() error {
	var errs []error
	for _, s := range w.subs {
		errs = append(errs, s.Unsubscribe())
	}
	for len(w.inbox) > 0 {
		(<-w.inbox).Release()
	}
	w.ses.pulls.dest.close(w.memory.close) // a connection may still be writing to the memory
	return errors.Join(errs...)
}

// Package client implements workers and readers of jobs.
//
// [Session] implements the protocol as a pure state machine. [Worker] is the thin driver around it, with one goroutine,
// a connection and a clock.
//
// Package tributary/client is the part that users see, and has its documentation. It converts between its types and
// those of the same name here, so the compiler checks that both have the same fields. Our own programs import this
// package if they need more.
package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job/plan"
)

// Worker implements [tributary/client.Worker].
type Worker struct {
	opts      Options
	ses       *Session
	start     time.Time
	inbox     chan *wire.Message
	calls     chan func()
	prepared  chan *chunkTask // tasks that have run; nil unless they are offloaded
	quit      chan struct{}
	ended     chan struct{}
	once      sync.Once
	close     func() error
	heartbeat heartbeat
	others    sync.WaitGroup // goroutines other than run
	subs      []comm.Subscription
	waiters   []chan struct{} // wake the callers that wait for a change; used only by run
	shared    *Shared         // nil unless the worker is shared; used only by run
	states    map[int][]byte
	times     times
	timer     StepTimer // used only by run
	waits     waits

	reference reference // used only by the caller's goroutine

	memory memory // used by run, then by Close
	// trouble is the coordinator's last report of why it cannot store decisions. Only run uses it.
	trouble string

	warnedOfSameData bool // used only by run
	warnedOfExcess   bool // used only by run

	toShards, toCoord chan Out // a learner's send queues; see queue
}

// Rewound is the error that Pull returns, once, when the job was rolled back to the checkpoint at Step. All later work
// is discarded. Load your own state for that step and call Pull again.
type Rewound struct {
	Step    uint64 // the protocol step, as in Work
	Updates uint64 // the number of optimizer updates, which users see as the step
}

// Error returns a message with the step to which the job was rolled back.
func (r *Rewound) Error() string { return fmt.Sprintf("the job was rewound to step %d", r.Updates) }

// Plan implements [tributary/client.Worker.Plan].
func (w *Worker) Plan() *plan.Worker { return w.ses.plan }

// Pull implements [tributary/client.Worker.Pull].
func (w *Worker) Pull(ctx context.Context) (Work, error) {
	if w.ses.learner != nil {
		return Work{}, errLearner
	}
	t0 := time.Now()
	defer func() { w.times.waiting.Add(int64(time.Since(t0))) }()
	var work Work
	var err error
	first := true
	werr := w.wait(ctx, func() bool {
		w.timer.stride = w.Plan().Stride
		defer w.timer.Took(&work, w.now())
		if err = w.ses.Err(); err != nil {
			return true
		}
		if to, ok := w.ses.Rewound(); ok {
			err, w.reference = w.ses.back(to), reference{}
			return true
		}
		var ok bool
		if work, ok = w.ses.Take(w.now()); !ok && first {
			first = false
			w.send(w.ses.Advance(w.now())) // the buffer of the previous work can be reused now
		}
		return ok
	})
	return work, errors.Join(werr, err)
}

// Push implements [tributary/client.Worker.Push].
func (w *Worker) Push(ctx context.Context, c Contribution) error {
	if c.State == nil {
		c.State = w.states[c.Rank]
	}
	var err error
	if cerr := w.call(ctx, func() {
		if err = w.ses.nodes.checkMixed(&c); err != nil {
			return
		}
		var outs []Out
		outs, err = w.ses.Push(c, w.now())
		w.send(outs)
		w.timer.Pushed(c.Rank, w.now())
	}); cerr != nil {
		return cerr
	}
	return err
}

// Wants implements [tributary/client.Worker.Wants].
func (w *Worker) Wants(ctx context.Context, work *Work, rank int) bool {
	wants := false
	err := w.call(ctx, func() { wants = w.ses.Wants(work, rank) })
	return err == nil && wants
}

// First implements [tributary/client.Worker.First].
func (w *Worker) First(ctx context.Context) bool {
	first := false
	err := w.call(ctx, func() { first = w.ses.ranks.servesFirst() })
	return err == nil && first
}

// AwaitEnd waits until it is decided after how many updates the job stops, and returns that number. Pull then returns
// only work for those updates. AwaitEnd returns 0 if Pull has an error to report first, such as a rollback.
func (w *Worker) AwaitEnd(ctx context.Context) (updates uint64, err error) {
	return w.awaitEnd(ctx, func() bool { return w.ses.rewound })
}

func (w *Worker) awaitEnd(ctx context.Context, mustPull func() bool) (updates uint64, err error) {
	err = w.wait(ctx, func() bool {
		s := w.ses
		news, decided := s.Err() != nil || mustPull(), s.led.Stopped && !s.led.Moving
		if decided && !news {
			updates = s.updateCount(s.led.StopAt)
		}
		return news || decided
	})
	return updates, err
}

// SaveState implements [tributary/client.Worker.SaveState].
func (w *Worker) SaveState(rank int, state []byte) { w.states[rank] = state }

// Report implements [tributary/client.Worker.Report].
func (w *Worker) Report(ctx context.Context, step uint64, name string, x float64) error {
	return w.report(ctx, step, name, x, w.ses.pulls.forgetGone)
}

// IsOverwritten reports whether a server has reused the memory of parameters that the application was given.
func (w *Worker) IsOverwritten(ctx context.Context) (is bool, err error) {
	err = w.call(ctx, func() { is = w.ses.pulls.readsOverwritten() })
	return is, err
}

func (w *Worker) report(ctx context.Context, step uint64, name string, x float64, isOutdated func() bool) error {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return fmt.Errorf("report %s of step %d: %w: %v", name, step, wire.ErrNotFinite, x)
	}
	return w.call(ctx, func() {
		if !isOutdated() {
			w.send(w.ses.Metric(step, name, x, w.now()))
		}
	})
}

// Flush implements [tributary/client.Worker.Flush].
func (w *Worker) Flush(ctx context.Context) error {
	var err error
	werr := w.wait(ctx, func() bool {
		var ok bool
		if ok, err = w.ses.Flushed(); ok {
			return true
		}
		err = w.ses.Err()
		return err != nil
	})
	if errors.Is(err, ErrDone) {
		err = nil
	}
	return errors.Join(werr, err)
}

// Waiting describes what blocks the worker, or returns "" if nothing does.
func (w *Worker) Waiting() string {
	var text string
	if err := w.call(context.Background(), func() { text = w.ses.Waiting(w.now()) }); err != nil {
		return "nothing: " + err.Error()
	}
	return text
}

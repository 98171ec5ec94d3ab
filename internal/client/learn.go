package client

import (
	"context"
	"errors"

	"tributary/comm"
	"tributary/internal/core/ledger"
)

var (
	errNoLearner = errors.New("the job has no diloco.fragments: its workers call Pull and Push")
	errLearner   = errors.New("the job has diloco.fragments: its workers are learners (Worker.Learn, or tributary.DiLoCo with fragments=)")
)

// Learn implements [tributary/client.Worker.Learn].
func (w *Worker) Learn(ctx context.Context, x []float32, step func(ledger.Streams) (tokens uint64, loss float64, err error)) error {
	for {
		streams, err := w.exchangeAll(ctx, x)
		if err != nil {
			return err
		}
		tokens, loss, err := step(streams)
		if err != nil {
			return err
		}
		if err := w.Stepped(context.WithoutCancel(ctx), tokens, loss); err != nil {
			return err
		}
	}
}

// Drain implements [tributary/client.Worker.Drain].
func (w *Worker) Drain(ctx context.Context, x []float32) error {
	err := w.WithLearner(ctx, func(l *Learner) error { l.Drain(); return nil })
	if err == nil {
		_, err = w.exchangeAll(ctx, x)
	}
	return err
}

func (w *Worker) exchangeAll(ctx context.Context, x []float32) (ledger.Streams, error) {
	for {
		due, err := w.Due(ctx)
		if err != nil || len(due.Fragments) == 0 {
			return due.Streams, err
		}
		if _, err := w.Exchange(ctx, x, due.Fragments); err != nil {
			return nil, err
		}
	}
}

// WithLearner calls f on the goroutine that owns the learner, for example to set its overlap, save it or resume it.
func (w *Worker) WithLearner(ctx context.Context, f func(*Learner) error) error {
	if w.ses.learner == nil {
		return errNoLearner
	}
	var err error
	if cerr := w.call(ctx, func() { err = f(w.ses.learner) }); cerr != nil {
		return cerr
	}
	return err
}

// Stepped records one inner step over the given number of tokens. See [Learner.Stepped].
func (w *Worker) Stepped(ctx context.Context, tokens uint64, loss float64) error {
	return w.WithLearner(ctx, func(l *Learner) error {
		w.send(l.Stepped(tokens, loss, w.now()))
		w.timer.Pushed(0, w.now())
		return nil
	})
}

// Due waits until there are fragments to exchange or the next inner step may begin, and returns the fragments and the
// data streams to read. The errors are the same as for [Worker.Pull].
func (w *Worker) Due(ctx context.Context) (due Due, err error) {
	l := w.ses.learner
	if l == nil {
		return due, errNoLearner
	}
	werr := w.wait(ctx, func() bool {
		due, err = l.Due(w.now()), w.ses.Err()
		return err != nil || len(due.Fragments) > 0 || !due.Wait
	})
	return due, errors.Join(werr, err)
}

// Exchange merges new commits into the given fragments of x, uploads the updates that are due, and returns the
// fragments that it changed. See [Learner.Exchange].
func (w *Worker) Exchange(ctx context.Context, x []float32, fragments []int) (changed []int, err error) {
	err = w.WithLearner(ctx, func(l *Learner) (err error) {
		var outs []Out
		changed, outs, err = l.Exchange(x, fragments, w.now())
		w.send(outs)
		return err
	})
	return changed, err
}

// queue passes a learner's messages to one sender goroutine per connection, so that a full uplink does not block inner
// steps. If a queue is full, the message is dropped and later retried.
func (w *Worker) queue(outs []Out) {
	if w.toShards == nil {
		w.toShards, w.toCoord = make(chan Out, 8*maxChunks), make(chan Out, 8*maxChunks)
		w.others.Go(func() { w.sendQueued(w.toShards) })
		w.others.Go(func() { w.sendQueued(w.toCoord) })
	}
	for _, o := range outs {
		to := w.toShards
		if o.Shard < 0 {
			to = w.toCoord
		}
		select {
		case to <- o:
		default:
		}
	}
}

// sendQueued publishes the messages in queue until the session ends. It then flushes the coordinator's queue, so that
// the Leave message is sent.
func (w *Worker) sendQueued(queue chan Out) {
	send := func(o Out) {
		conn, subject := w.route(&o)
		if err := conn.Publish(subject, &o.H, o.Tail); comm.Never(err) {
			w.opts.Logger.Error("can never be sent", "subject", subject, "err", err)
		}
	}
	for {
		select {
		case o := <-queue:
			send(o)
		case <-w.ended:
			for queue == w.toCoord && len(queue) > 0 {
				send(<-queue)
			}
			return
		}
	}
}

package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/layout"
	"tributary/optim"
)

// evaluation is a download of a vector other than the training parameters: the evaluation parameters, a reference model
// or an optimizer state tensor.
type evaluation struct {
	download
	used  bool
	point optim.Point
	v     uint64
	data  []float32
	err   error
}

// Evaluate returns the messages that request the vector named by point, such as optim.Eval, at version v. v is the
// version of the current work, or protocol.Latest in an asynchronous job. The caller repeats the call until
// [Session.Evaluated] returns the vector.
func (s *Session) Evaluate(point optim.Point, v uint64, now time.Duration) []Out {
	s.beginCall(now)
	if s.plan == nil {
		return nil
	}
	s.pulls.wantPoint(point, v)
	s.pullChunks()
	return s.outs
}

// wantPoint starts the download of the vector named by point at version v, unless it is under way.
func (p *pulls) wantPoint(point optim.Point, v uint64) {
	if e := &p.eval; !e.used || e.v != v || e.point != point {
		*e = evaluation{used: true, point: point, v: v, data: make([]float32, p.plan.Layout.P)}
		e.start(p.plan.Layout.Chunks(), p.now, p.cfg.Retry)
	}
}

// dropOtherPoint forgets the download of another vector, which a failed read has left. It may have the same version.
func (p *pulls) dropOtherPoint(point optim.Point) {
	if p.eval.point != point {
		p.eval = evaluation{}
	}
}

// Evaluated returns, once, the vector that Evaluate requested; ok is false until it has arrived. The error is
// wire.ErrGone if the shards no longer hold version v, or if the job was rolled back and the application has not yet
// been informed.
func (s *Session) Evaluated(v uint64) (params []float32, ok bool, err error) {
	if s.rewound {
		return nil, true, wire.ErrGone
	}
	return s.pulls.takePoint(v)
}

func (p *pulls) takePoint(v uint64) (params []float32, ok bool, err error) {
	e := &p.eval
	if !e.used || e.v != v || e.left > 0 && e.err == nil {
		return nil, false, nil
	}
	params, err = e.data, e.err
	*e = evaluation{}
	return params, true, err
}

// storeEvalChunk stores one received chunk of the vector that Evaluate requested.
func (p *pulls) storeEvalChunk(m *wire.Message, ci int, r layout.Range) {
	e := &p.eval
	if !e.used || e.left == 0 || e.got[ci] || m.Point != e.point || m.Step != e.v && e.v != math.MaxUint64 {
		return
	}
	wire.CopyFloat32s(e.data[r.Lo:r.Hi], m.Tail)
	e.have(ci, p.now, p.cfg.Retry)
	p.stats.BytesIn += uint64(len(m.Tail))
}

// handleEvalRefusal fails the pending Evaluate request if m says that the shard does not hold its version.
func (p *pulls) handleEvalRefusal(m *wire.Message) {
	if e := &p.eval; e.used && m.Point == e.point && m.Step == e.v && m.Code == wire.ErrGone {
		e.err = m.Code
	}
}

// EvalParams implements [tributary/client.Worker.EvalParams].
func (w *Worker) EvalParams(ctx context.Context, work *Work) ([]float32, error) {
	plan := w.Plan()
	if plan.Rule.Eval == "" {
		return work.Params, nil
	}
	v := work.Version
	if plan.Staleness < 0 {
		v = math.MaxUint64
	}
	return w.point(ctx, optim.Eval, v)
}

// Reference implements [tributary/client.Worker.Reference].
func (w *Worker) Reference(ctx context.Context, work *Work) ([]float32, error) {
	rule := w.Plan().Rule
	switch {
	case rule.Beside == "":
		return nil, nil
	case rule.Shadow == nil:
		return w.point(ctx, optim.Beside, work.Version)
	}
	if since := rule.Shadow.Since(work.Version); w.reference.data == nil || w.reference.since != since {
		x, err := w.point(ctx, optim.Beside, since)
		if err != nil {
			return nil, err
		}
		w.reference = reference{since, x}
	}
	return w.reference.data, nil
}

// reference caches the shadow model that the worker last fetched, with the version at which it last changed.
type reference struct {
	since uint64
	data  []float32
}

// Slot fetches optimizer state tensor i, which has one value per parameter, at work's version. The tensor is available
// as long as the step is still waiting for the caller's contribution; later the error is wire.ErrGone.
func (w *Worker) Slot(ctx context.Context, work *Work, i int) ([]float32, error) {
	return w.point(ctx, role.Slots+optim.Point(i), work.Version)
}

func (w *Worker) point(ctx context.Context, point optim.Point, v uint64) ([]float32, error) {
	ctx, cancel := context.WithTimeout(ctx, evalTimeout)
	defer cancel()
	var x []float32
	var err error
	asked := time.Duration(-1)
	var rewinds uint64
	werr := w.wait(ctx, func() bool {
		if asked >= 0 && rewinds != w.ses.stats.Rewinds { // Another seat may have taken the report of the rollback.
			err = wire.ErrGone
			return true
		}
		rewinds = w.ses.stats.Rewinds
		w.ses.pulls.dropOtherPoint(point)
		var ok bool
		if x, ok, err = w.ses.Evaluated(v); ok {
			return true
		}
		if err = w.ses.Err(); err != nil {
			return true
		}
		if now := w.now(); asked < 0 || now-asked > 50*time.Millisecond {
			asked = now
			w.send(w.ses.Evaluate(point, v, now))
		}
		return false
	})
	if err := errors.Join(werr, err); err != nil {
		what := "optimizer state"
		switch point {
		case optim.Eval:
			what = "evaluation parameters"
		case optim.Beside:
			what = "reference model or client state"
		}
		return nil, fmt.Errorf("%s at version %d: %w", what, v, err)
	}
	return x, nil
}

// evalTimeout limits how long a worker waits for evaluation parameters or optimizer state.
const evalTimeout = 30 * time.Second

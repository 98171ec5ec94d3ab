package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
	"tributary/role"
)

// evaluation is the fetching of one version of the point of evaluation, for
// rules whose parameters are another one, or of what clients get beside the
// parameters.
type evaluation struct {
	download
	used  bool
	point optim.Point
	v     uint64
	data  []float32
	err   error
}

// Evaluate asks for a point, optim.Eval or optim.Beside, at a version: the one that work was
// handed out for, or protocol.Latest in an asynchronous job. Evaluated hands it out
// when it has come; the caller repeats the question until then.
func (s *Session) Evaluate(point optim.Point, v uint64, now time.Duration) []Out {
	s.outs, s.now = s.outs[:0], now
	if s.plan == nil {
		return nil
	}
	if e := &s.eval; !e.used || e.v != v || e.point != point {
		*e = evaluation{used: true, point: point, v: v, data: make([]float32, s.plan.Layout.P)}
		e.start(s.plan.Layout.Chunks(), now, s.cfg.Retry)
	}
	s.pullChunks()
	return s.outs
}

// Evaluated hands out what Evaluate asked for, once. The error is wire.ErrGone
// when training has gone on too far for the version to be still held, or the job
// was rewound and the application has not heard of it yet: the version that work
// was handed out for may never come again.
func (s *Session) Evaluated(v uint64) (params []float32, ok bool, err error) {
	if s.rewound {
		return nil, true, wire.ErrGone
	}
	e := &s.eval
	if !e.used || e.v != v || e.left > 0 && e.err == nil {
		return nil, false, nil
	}
	params, err = e.data, e.err
	*e = evaluation{}
	return params, true, err
}

// evalChunk takes one chunk of the point of evaluation.
func (s *Session) evalChunk(m *wire.Message, ci int, r layout.Range) {
	e := &s.eval
	if !e.used || e.left == 0 || e.got[ci] || m.Point != e.point || m.Step != e.v && e.v != math.MaxUint64 {
		return
	}
	wire.CopyFloat32s(e.data[r.Lo:r.Hi], m.Tail)
	e.have(ci, s.now, s.cfg.Retry)
	s.stats.BytesIn += uint64(len(m.Tail))
}

// evalRefused learns that a shard does not hold the version (any more).
func (s *Session) evalRefused(m *wire.Message) {
	if e := &s.eval; e.used && m.Point == e.point && m.Step == e.v && m.Code == wire.ErrGone {
		e.err = m.Code
	}
}

// EvalParams fetches the parameters to evaluate and to serve at the version that
// work was handed out for. Most rules train them: then they are work.Params.
// For the others it asks the shards; the error is wire.ErrGone when training has
// gone on too far, or the job was rewound, which Pull is about to say. The former
// cannot happen while the caller owes a contribution to work.Step, the job
// evaluates at work.Version (`eval.every`) and that is not older than the cut that
// the job went on from.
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

// Beside fetches the slot that goes with the parameters ([optim.Spec.Beside]), at the version
// that work was handed out for: a reference or target model (optimizer.shadow), or what the
// clients of a round need; nil if the rule has none. A shadow is fetched only when it has
// moved, and is read only. Errors are those of EvalParams.
func (w *Worker) Beside(ctx context.Context, work *Work) ([]float32, error) {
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

// reference is the shadow that a worker fetched last, and the version at which it moved.
type reference struct {
	since uint64
	data  []float32
}

// Slot fetches slot i of the update rule, which has a value per parameter, as it is at the
// version that work was handed out for. It stands still while the caller owes a contribution
// to a step that does not close without it; else the error is wire.ErrGone.
func (w *Worker) Slot(ctx context.Context, work *Work, i int) ([]float32, error) {
	return w.point(ctx, role.Slots+optim.Point(i), work.Version)
}

func (w *Worker) point(ctx context.Context, point optim.Point, v uint64) ([]float32, error) {
	ctx, cancel := context.WithTimeout(ctx, evalPatience)
	defer cancel()
	var x []float32
	var err error
	asked := time.Duration(-1)
	werr := w.wait(ctx, func() bool {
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
			what = "point of evaluation"
		case optim.Beside:
			what = "what workers get beside the parameters"
		}
		return nil, fmt.Errorf("%s at version %d: %w", what, v, err)
	}
	return x, nil
}

// evalPatience bounds the wait for the point of evaluation.
const evalPatience = 30 * time.Second

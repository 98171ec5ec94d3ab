package client

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/singleflight"

	"tributary/comm/wire"
	"tributary/job/plan"
)

// sharedReads merges the equal reads of a worker's seats, and lets those take turns that a session cannot make at once.
// The seats get the same memory, which they must not change.
type sharedReads struct {
	merged singleflight.Group
	turns  sync.Map // a *sync.Mutex for each lane
}

// vectorLane is the lane of all reads that have the size of the model. A rank's state has the rank as its lane.
const vectorLane = -1

// readOnce returns the result of read, or of a read with the same lane and key that is under way. The read keeps ctx's
// deadline but outlives its cancellation, since other seats may be waiting for it.
func readOnce[T any](ctx context.Context, s *Seat, lane int, key string, read func(context.Context) (T, error)) (x T, err error) {
	s.waits.enter()
	defer s.waits.leave()
	r := &s.shared.reads
	result := r.merged.DoChan(fmt.Sprint(lane, " ", key), func() (any, error) {
		turn, _ := r.turns.LoadOrStore(lane, new(sync.Mutex))
		turn.(*sync.Mutex).Lock()
		defer turn.(*sync.Mutex).Unlock()
		lasting := context.WithoutCancel(ctx)
		if deadline, ok := ctx.Deadline(); ok {
			var cancel context.CancelFunc
			lasting, cancel = context.WithDeadline(lasting, deadline)
			defer cancel()
		}
		return read(lasting)
	})
	select {
	case done := <-result:
		return done.Val.(T), done.Err
	case <-ctx.Done():
		return x, ctx.Err()
	}
}

// timeline returns the session's timeline. Reads of different timelines are never merged.
func (s *Seat) timeline(ctx context.Context) (timeline uint64, rewound bool, err error) {
	err = s.w.call(ctx, func() {
		timeline = s.w.ses.led.Timeline
		rewound = s.shared.state.isRewound(s.state)
	})
	return timeline, rewound, err
}

// LoadState is [Worker.LoadState]. Seats that read the same state at once get the same memory.
func (s *Seat) LoadState(ctx context.Context, rank int, step uint64) ([]byte, error) {
	return s.loadState(ctx, stateKey{rank, step, wire.StateHead})
}

// LoadStateBody is like [Seat.LoadState] for [Worker.LoadStateBody].
func (s *Seat) LoadStateBody(ctx context.Context, rank int, step uint64) ([]byte, error) {
	return s.loadState(ctx, stateKey{rank, step, wire.StateBody})
}

func (s *Seat) loadState(ctx context.Context, k stateKey) ([]byte, error) {
	timeline, _, err := s.timeline(ctx)
	if err != nil {
		return nil, err
	}
	return readOnce(ctx, s, k.rank, fmt.Sprint(timeline, k), func(ctx context.Context) ([]byte, error) {
		return s.w.loadState(ctx, k)
	})
}

// readVector reads the named vector at the version of work. The error is wire.ErrGone after a rollback.
func (s *Seat) readVector(ctx context.Context, name string, work Work, read func(context.Context, *Work) ([]float32, error)) ([]float32, error) {
	gone := fmt.Errorf("%s at version %d: %w", name, work.Version, wire.ErrGone)
	timeline, rewound, err := s.timeline(ctx)
	if err != nil {
		return nil, err
	}
	if rewound {
		return nil, gone
	}
	key := fmt.Sprint(name, " ", timeline, work.Version)
	return readOnce(ctx, s, vectorLane, key, func(ctx context.Context) ([]float32, error) {
		if now, _, err := s.timeline(ctx); err == nil && now != timeline { // The read has waited for its turn.
			return nil, gone
		}
		if s.shared.referenceIn != timeline {
			s.shared.referenceIn = timeline
			s.w.reference = reference{}
		}
		return read(ctx, &work)
	})
}

// EvalParams is [Worker.EvalParams].
func (s *Seat) EvalParams(ctx context.Context, work *Work) ([]float32, error) {
	if s.w.Plan().Rule.Eval == "" {
		return work.Params, nil
	}
	return s.readVector(ctx, "evaluation parameters", *work, s.w.EvalParams)
}

// Reference is [Worker.Reference].
func (s *Seat) Reference(ctx context.Context, work *Work) ([]float32, error) {
	return s.readVector(ctx, "reference model", *work, s.w.Reference)
}

// Slot is [Worker.Slot].
func (s *Seat) Slot(ctx context.Context, work *Work, i int) ([]float32, error) {
	return s.readVector(ctx, fmt.Sprint("optimizer state ", i), *work, func(ctx context.Context, work *Work) ([]float32, error) {
		return s.w.Slot(ctx, work, i)
	})
}

// Fetch is [Worker.Fetch].
func (s *Seat) Fetch(ctx context.Context, p *plan.Pipeline) (*Snapshot, error) {
	return readOnce(ctx, s, vectorLane, "model", func(ctx context.Context) (*Snapshot, error) {
		return s.w.Fetch(ctx, p)
	})
}

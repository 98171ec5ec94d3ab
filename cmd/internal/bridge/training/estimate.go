package training

import (
	"context"
	"iter"
	"slices"

	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/base/seeded"
	"tributary/internal/client"
	"tributary/internal/research/estimate"
)

// estimation is a zeroth-order estimate of one rank's gradient, from losses that the parent computes. The estimator
// runs as a coroutine, which pauses whenever it needs the loss at another point.
type estimation struct {
	rank    int
	vectors seeded.Vectors
	next    func() (probe, bool)
	stop    func()
	yield   func(probe) bool
	loss    float64   // the loss that the parent sent last; at the end, the loss to report with the estimate
	weights []float32 // the result: a coefficient for each random direction in the field vectors; nil until finished
}

// probe is a point at which the loss is needed: the current parameters + step × the random direction number vector.
type probe struct {
	vector int
	step   float32
}

// Here returns the loss at the unchanged parameters.
func (e *estimation) Here() float64 { return e.Loss(0, 0) }

// Loss has the parent evaluate the loss with the parameters moved by step along direction i, and returns that loss.
func (e *estimation) Loss(i int, step float64) float64 {
	e.yield(probe{i, float32(step)}) // returns at once if the estimate was canceled
	return e.loss
}

// estimateState is the part of [Session] for a job that estimates gradients from losses.
type estimateState struct {
	*member
	estimate *estimation // the estimate in progress, or nil
}

// dropEstimate cancels the estimate in progress, if there is one.
func (s *estimateState) dropEstimate() {
	if s.estimate != nil {
		s.estimate.stop()
		s.estimate = nil
	}
}

type estimateRequest struct {
	Rank int `json:"rank"`
}

// beginEstimate starts to estimate a rank's gradient, and returns the first point whose loss it needs.
func (s *estimateState) beginEstimate(ctx context.Context, q *estimateRequest) (*work, error) {
	rank := q.Rank
	s.dropEstimate()
	method := s.pipe.Spec.Estimator()
	if method == nil || !slices.Contains(s.now.Ranks, rank) {
		return nil, attach.ErrUsage.Errorf("estimate needs a job with estimate: directions, and a rank of the last pull")
	}
	e := &estimation{rank: rank, vectors: s.worker.Plan().Vectors(rank, s.now.Step)}
	step := estimate.Step{Update: s.now.Update, Rank: rank, Ranks: s.pipe.Ranks, Rate: s.pipe.LR(s.now.Update)}
	e.next, e.stop = iter.Pull(func(yield func(probe) bool) {
		var weights []float64
		e.yield = yield
		weights, e.loss = method.Weigh(e, &step)
		for _, w := range weights {
			e.weights = append(e.weights, float32(w))
		}
	})
	s.estimate = e
	return s.nextPoint(ctx, &lossRequest{})
}

type lossRequest struct {
	Loss number `json:"loss"`
}

// nextPoint receives the loss at the previous probe, and writes the parameters of the next probe to shared memory. It
// writes in pieces, to avoid allocating a copy of the model. After the last probe the reply is empty.
func (s *estimateState) nextPoint(_ context.Context, q *lossRequest) (*work, error) {
	e := s.estimate
	if e == nil || e.weights != nil {
		return nil, attach.ErrUsage.Errorf("got a loss, but no estimate is waiting for one")
	}
	e.loss = float64(q.Loss)
	p, more := e.next()
	if !more {
		return nil, nil
	}
	piece := make([]float32, min(1<<16, len(s.now.Params)))
	for at := 0; at < len(s.now.Params); at += len(piece) {
		x := piece[:copy(piece, s.now.Params[at:])]
		e.vectors.Add(x, at, p.vector, p.step)
		if err := s.Conn.Memory.Write(attach.Raw(x), 4*int64(at)); err != nil {
			return nil, err
		}
	}
	return &work{Step: s.now.Step, Version: s.now.Version}, nil
}

// estimated replaces the gradient in c with the finished estimate of its rank, if there is one.
func (s *estimateState) estimated(c *client.Contribution) {
	if e := s.estimate; e != nil && e.rank == c.Rank && e.weights != nil {
		if c.Weights, c.Loss = e.weights, e.loss; s.worker.Plan().Push != wire.Seeds {
			e.vectors.Combine(c.Grad, 0, e.weights)
		}
	}
}

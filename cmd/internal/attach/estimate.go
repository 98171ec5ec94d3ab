package attach

import (
	"fmt"
	"iter"
	"slices"

	"tributary/client"
	"tributary/comm/wire"
	"tributary/estimate"
	"tributary/internal/seeded"
)

// estimation is the estimate of one rank's gradient from losses that the parent computes. The
// method runs as a coroutine, which pauses at each point whose loss it wants.
type estimation struct {
	rank    int
	vectors seeded.Vectors
	next    func() (probe, bool)
	stop    func()
	yield   func(probe) bool
	loss    float64   // the parent's last answer; in the end the estimate's loss
	weights []float32 // nil until the end
}

// probe is the point at the parameters plus step times a vector.
type probe struct {
	vector int
	step   float32
}

// Here returns the loss at the unchanged parameters.
func (e *estimation) Here() float64 { return e.Loss(0, 0) }

// Loss asks the caller to evaluate the loss with the parameters moved by step along direction i, waits, and returns
// that loss.
func (e *estimation) Loss(i int, step float64) float64 {
	e.yield(probe{i, float32(step)}) // returns at once if the estimate was given up
	return e.loss
}

// dropEstimate gives up the estimate at hand, if any.
func (s *server) dropEstimate() {
	if s.estimate != nil {
		s.estimate.stop()
		s.estimate = nil
	}
}

// beginEstimate starts that of a rank, and returns its first point.
func (s *server) beginEstimate(rank int) (*work, error) {
	s.dropEstimate()
	method := s.pipe.Spec.Estimator()
	if method == nil || !slices.Contains(s.now.Ranks, rank) {
		return nil, fmt.Errorf("%w: estimate wants a job with estimate: directions, and a rank of the last pull", errUsage)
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
	return s.nextPoint(0)
}

// nextPoint takes the loss at the last point and writes the next one into the parent's memory,
// piece by piece, so that no further copy of the model exists. It returns nil after the last.
func (s *server) nextPoint(loss float64) (*work, error) {
	e := s.estimate
	if e == nil || e.weights != nil {
		return nil, fmt.Errorf("%w: a loss, but no estimate waits for one", errUsage)
	}
	e.loss = loss
	p, more := e.next()
	if !more {
		return nil, nil
	}
	piece := make([]float32, min(1<<16, len(s.now.Params)))
	for at := 0; at < len(s.now.Params); at += len(piece) {
		x := piece[:copy(piece, s.now.Params[at:])]
		e.vectors.Add(x, at, p.vector, p.step)
		if _, err := s.Memory.WriteAt(raw(x), 4*int64(at)); err != nil {
			return nil, fmt.Errorf("memory shared with the parent: %w", err)
		}
	}
	return &work{Step: s.now.Step, Version: s.now.Version}, nil
}

// estimated puts a finished estimate of c's rank in the place of its gradient.
func (s *server) estimated(c *client.Contribution) {
	if e := s.estimate; e != nil && e.rank == c.Rank && e.weights != nil {
		if c.Weights, c.Loss = e.weights, e.loss; s.worker.Plan().Push != wire.Seeds {
			e.vectors.Combine(c.Grad, 0, e.weights)
		}
	}
}

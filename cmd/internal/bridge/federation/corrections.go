package federation

import (
	"context"

	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/job"
	"tributary/measure"
	"tributary/worker"
)

// correction asks the parent to count the optimizer steps of a call of fit, and to add shift + Pull·(w − x) to the
// gradient of each, where x are the call's parameters. The parent leaves the shift intact, so it can repeat the call.
type correction struct {
	Strategy string  `json:"strategy"` // names the method in errors
	Pull     float64 `json:"pull,omitempty"`
	// Shift and Mean are where two vectors begin in region 0, in bytes, or 0 if the call lacks them. The parent fills
	// the second with the mean of the gradients before their correction.
	Shift int `json:"shift,omitempty"`
	Mean  int `json:"mean,omitempty"`
	// Momentum is set if the aggregation assumes steps of SGD with this momentum.
	Momentum *float64 `json:"momentum,omitempty"`
}

// corrector lets the clients of one lane follow a strategy that changes their local steps.
type corrector struct {
	parent      *parent
	via         caller    // the lane
	trained     []float32 // where a call of the lane leaves the trained parameters
	work        fedopt.LocalWork
	asked       correction
	shift, mean []float32 // in shared memory; nil if the strategy needs none
	steps       int       // of the latest call
}

// correctorVectors is the greatest number of vectors that a [corrector] needs in shared memory.
const correctorVectors = 2

// correctionOf returns the parts of a job's correction that are the same in all calls, or nil if the job leaves the local
// steps alone.
func correctionOf(s *job.Spec) (*correction, error) {
	if !s.ChangesLocalSteps() {
		return nil, nil
	}
	work, err := s.LocalWork()
	if err != nil {
		return nil, err
	}
	asked := &correction{Strategy: "FedNova"}
	switch work.Method {
	case fedopt.Scaffold:
		asked.Strategy = "SCAFFOLD"
	case fedopt.FedDyn:
		asked.Strategy = "FedDyn"
	}
	if momentum, ok := aggregate.LocalMomentum(s.Aggregation()); ok {
		asked.Momentum = &momentum
	}
	return asked, nil
}

// newCorrector returns the corrector of a lane, or nil if the job leaves the local steps alone. Each call of allocate
// returns a vector of the shared memory and its offset.
func newCorrector(p *parent, via caller, trained []float32, allocate func() ([]float32, int)) (*corrector, error) {
	asked, err := correctionOf(p.spec)
	if asked == nil {
		return nil, err
	}
	c := &corrector{parent: p, via: via, trained: trained, asked: *asked}
	if c.work, err = p.spec.LocalWork(); err != nil {
		return nil, err
	}
	if c.work.Method != fedopt.Plain {
		c.shift, c.asked.Shift = allocate()
	}
	if c.work.Method == fedopt.Scaffold {
		c.mean, c.asked.Mean = allocate()
	}
	return c, nil
}

// fit lets a client train with corrected steps, and fills r.Steps, r.Next and r.Extra.
func (c *corrector) fit(ctx context.Context, call worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	if c.shift != nil && r.State == nil { // No update of this site has counted yet.
		r.State = make([]float32, len(r.X))
	}
	if c.shift != nil {
		c.asked.Pull = c.work.Shift(c.shift, r)
	}
	answer, err := c.parent.fitThrough(ctx, c, call, r.X)
	if err != nil {
		return answer, err
	}
	r.Steps = c.steps
	if c.shift != nil {
		c.work.Finish(r, c.trained, c.mean)
	}
	return answer, nil
}

// call implements [caller].
func (c *corrector) call(ctx context.Context, x call, params []float32) (callResult, error) {
	x.Correction = &c.asked
	result, err := c.via.call(ctx, x, params)
	c.steps = result.Steps
	return result, err
}

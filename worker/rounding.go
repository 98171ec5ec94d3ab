package worker

import (
	"cmp"
	"fmt"
	"math"

	"tributary/aggregate"
	"tributary/fedopt"
	"tributary/job"
	"tributary/layout"
)

// maxRoundingLoss is the share of a tensor's update that the sum may lose without a warning.
const maxRoundingLoss = 0.01

// RoundingCheck warns once if a federated job's limits are so generous that its fixed-point sum rounds updates away.
// It is used by one goroutine.
type RoundingCheck struct {
	rule                  aggregate.Rule[float32] // rule is nil if there is nothing more to check.
	layout                *layout.Layout
	maxDelta, maxExamples float64
	warn                  func(text string)
}

// NewRoundingCheck returns the check for a job that has compiled. With the default limits or lower ones, or if warn is
// nil, the check does nothing.
func NewRoundingCheck(s *job.Spec, l *layout.Layout, warn func(text string)) *RoundingCheck {
	f := &s.Federated
	c := &RoundingCheck{layout: l, maxDelta: cmp.Or(f.MaxDelta, job.DefaultMaxDelta), maxExamples: f.MaxExamples, warn: warn}
	if raised := c.maxDelta > job.DefaultMaxDelta || c.maxExamples > job.DefaultMaxExamples; raised && warn != nil {
		c.rule, _ = s.NewAggregate() // The job has compiled.
	}
	return c
}

// Active reports whether Check still has anything to examine.
func (c *RoundingCheck) Active() bool { return c.rule != nil }

// Check examines each trained tensor of the update x of a client with the given examples.
func (c *RoundingCheck) Check(client int, examples float64, x *fedopt.Round[float32]) {
	step := aggregate.Resolution(c.rule, aggregate.Meta{Rank: client, Examples: examples, Steps: uint64(x.Steps)})
	if step == 0 {
		return
	}
	worst, name := 0.0, ""
	for _, t := range c.layout.Tensors {
		if t.Buffer {
			continue
		}
		lo, hi := t.Offset, t.Offset+t.Len
		if lost := roundingLoss(x.X[lo:hi], x.Delta[lo:hi], step); lost > worst {
			worst, name = lost, t.Name
		}
	}
	if worst <= maxRoundingLoss {
		return
	}
	c.rule = nil
	c.warn(fmt.Sprintf("rounding loses %.3g %% of the update of tensor %q at client %d, because federated.max_delta (%g) "+
		"and federated.max_examples (%.0f) make the sum too coarse: lower them to what the clients need, or scale down "+
		"the data that need such limits", 100*worst, name, client, c.maxDelta, c.maxExamples))
}

// roundingLoss returns the norm of the error of rounding delta to multiples of step, divided by the norm of delta. It
// skips errors within the last bit of their parameter, so that a model that has converged causes no warning.
func roundingLoss(params, delta []float32, step float64) float64 {
	var lost, whole float64
	for i, d := range delta {
		x := float64(d)
		whole += float64(x * x)
		off := x - float64(step*math.RoundToEven(x/step))
		if math.Abs(off) > 0x1p-23*math.Abs(float64(params[i])) {
			lost += float64(off * off)
		}
	}
	if lost == 0 {
		return 0
	}
	return math.Sqrt(lost / whole)
}

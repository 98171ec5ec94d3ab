package worker

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/job"
	"tributary/layout"
)

// maxRoundingLoss is the share of a tensor's update that the sum may lose without a warning.
const maxRoundingLoss = 0.01

// tinyUpdates is the number of updates that a [RoundingCheck] searches for tiny values.
const tinyUpdates = 4

// RoundingCheck warns once if a federated job's fixed-point sum rounds updates away, because its limits are generous or
// because a client's arrays have tiny values. It is used by one goroutine.
type RoundingCheck struct {
	rule                  aggregate.Rule[float32] // rule is nil if there is nothing more to check.
	layout                *layout.Layout
	maxDelta, maxExamples float64
	raised                bool // raised is true if a limit is above its default.
	searches              int  // searches is the number of updates that are still to be searched for tiny values.
	warn                  func(text string)
}

// NewRoundingCheck returns the check for a job that has compiled. If warn is nil, the check does nothing.
func NewRoundingCheck(s *job.Spec, l *layout.Layout, warn func(text string)) *RoundingCheck {
	f := &s.Federated
	c := &RoundingCheck{layout: l, maxDelta: cmp.Or(f.MaxDelta, job.DefaultMaxDelta), maxExamples: f.MaxExamples, warn: warn}
	c.raised = c.maxDelta > job.DefaultMaxDelta || c.maxExamples > job.DefaultMaxExamples
	// The arrays of a NumPyClient are named by their indexes. They need not be weights, but may be Adam's moments.
	if s.OwnWorkers() && !slices.ContainsFunc(l.Tensors, func(t layout.Tensor) bool { return strings.Trim(t.Name, "0123456789") != "" }) {
		c.searches = tinyUpdates
	}
	if (c.raised || c.searches > 0) && warn != nil {
		c.rule, _ = s.NewAggregate() // The job has compiled.
	}
	return c
}

// Active reports whether Check still has anything to examine.
func (c *RoundingCheck) Active() bool { return c.rule != nil }

// Check examines each trained tensor of the update x of a client with the given examples.
func (c *RoundingCheck) Check(client int, examples float64, x *fedopt.Round[float32]) {
	step := aggregate.Resolution(c.rule, aggregate.Meta{Rank: client, Examples: examples, Steps: uint64(x.Steps)})
	text := ""
	if step > 0 && c.raised {
		text = c.lostUpdate(client, x, step)
	}
	if step > 0 && c.searches > 0 && text == "" {
		text = c.tinyValues(client, x, step)
	}
	c.searches--
	if text != "" || !c.raised && c.searches <= 0 {
		c.rule = nil
	}
	if text != "" {
		c.warn(text)
	}
}

// tinyValues returns a warning if too many trained values of an array are below step but not zero, and otherwise "".
func (c *RoundingCheck) tinyValues(client int, x *fedopt.Round[float32], step float64) string {
	for _, t := range c.layout.Tensors {
		if t.Buffer {
			continue
		}
		tiny := 0
		for i := t.Offset; i < t.Offset+t.Len; i++ {
			if v := math.Abs(float64(x.X[i] + x.Delta[i])); v > 0 && v < step {
				tiny++
			}
		}
		if share := float64(tiny) / float64(t.Len); share > maxRoundingLoss {
			return fmt.Sprintf("%.3g %% of the values in array %s of client %d are below %.2g, and the sum rounds them to "+
				"multiples of that: lower federated.max_delta (%g) and federated.max_examples (%.0f) to what the clients "+
				"need, or scale that array up before fit returns it", 100*share, t.Name, client, step, c.maxDelta, c.maxExamples)
		}
	}
	return ""
}

// lostUpdate returns a warning if rounding to multiples of step loses too much of a tensor's update, and otherwise "".
func (c *RoundingCheck) lostUpdate(client int, x *fedopt.Round[float32], step float64) string {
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
		return ""
	}
	return fmt.Sprintf("rounding loses %.3g %% of the update of tensor %q at client %d, because federated.max_delta (%g) "+
		"and federated.max_examples (%.0f) make the sum too coarse: lower them to what the clients need, or scale down "+
		"the data that need such limits", 100*worst, name, client, c.maxDelta, c.maxExamples)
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

package client

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// validator checks contributions before they are sent, and reports invalid ones to the coordinator.
type validator struct {
	*core

	bad   *wire.Header // the report of an invalid contribution; Leave sends it again
	drops dropCounts
}

// check returns an error if shards would reject c. A non-finite contribution becomes a null one if the job allows that.
// Otherwise check reports it to the coordinator, which halts the job, because recomputing would give the same values.
// Tensors are scanned here only if they must be judged as a whole; normally the encoder or the shards scan each chunk.
func (v *validator) check(c *Contribution) error {
	if c.Null {
		return nil
	}
	if n := len(c.Weights); v.plan.Push == wire.Seeds && (n == 0 || n > wire.MaxSeeds) {
		return fmt.Errorf("rank %d, step %d: %d weights of directions, want 1 to %d: %w", c.Rank, v.updateCount(c.Step), n, wire.MaxSeeds, wire.ErrBadShape)
	}
	if c.Packed.IsPacked() && (c.Packed.Format() != v.plan.Packing || c.Runs != nil) {
		return fmt.Errorf("rank %d, step %d: a packed gradient must be dense, and have the format of this worker's plan: %w", c.Rank, v.updateCount(c.Step),
			wire.ErrBadShape)
	}
	for _, role := range v.plan.Roles(c.Step) {
		if t := c.vector(role); t.Len() != v.plan.Layout.P && v.plan.Push != wire.Seeds {
			return fmt.Errorf("rank %d, step %d: %v has %d numbers, the model %d: %w", c.Rank, v.updateCount(c.Step), role, t.Len(), v.plan.Layout.P,
				wire.ErrBadShape)
		}
	}
	if err := cmp.Or(v.checkRuns(c), v.checkDirectives(c)); err != nil {
		return fmt.Errorf("rank %d, step %d: %w: %w", c.Rank, v.updateCount(c.Step), err, wire.ErrBadShape)
	}
	if v.plan.Network != nil {
		return v.checkNode(c)
	}
	text := badScalar(c)
	if text == "" && !v.plan.Vectors(c.Rank, c.Step).Finite(c.Weights) {
		text = "a weight of its directions is not finite, or too large"
	}
	// A contribution must be null on all shards or on none, and error feedback encodes the whole tensor at once.
	if text == "" && (v.plan.NullBad || v.plan.Push.Feedback()) {
		text = v.firstBad(c)
	}
	return v.rejectIfBad(c, text)
}

// rejectIfBad does what `on_bad` says with c, unless text, which describes its first invalid value, is empty.
func (v *validator) rejectIfBad(c *Contribution, text string) error {
	if text == "" {
		return nil
	}
	if v.plan.NullBad {
		c.Null, c.Grad, c.Extra, c.Loss, c.Examples = true, nil, nil, 0, 0
		return nil
	}
	return v.reportBad(c.Rank, c.Step, fmt.Sprintf("%s, step %d: %s", v.led.Round.Who(c.Rank), v.updateCount(c.Step), text))
}

// reportBad reports a non-finite contribution to the coordinator and returns an error with the given text.
func (v *validator) reportBad(rank int, step uint64, text string) error {
	v.haltJob(rank, step, wire.ErrNotFinite, fmt.Sprintf("worker %s: %s", v.cfg.Worker, text))
	return notFinite(text)
}

// haltJob reports an invalid contribution to the coordinator, which halts the job.
func (v *validator) haltJob(rank int, step uint64, code wire.Code, text string) {
	h := v.header(wire.Bad)
	h.Rank, h.Step, h.Code, h.Text = uint32(rank), step, code, text
	v.bad = &h
	v.toCoord(h, nil)
}

// hasReported reports whether this worker has asked the coordinator to halt the job.
func (v *validator) hasReported() bool { return v.bad != nil }

// repeatReport sends the last report of an invalid contribution again, if there was one.
func (v *validator) repeatReport() {
	if v.bad != nil {
		v.toCoord(*v.bad, nil)
	}
}

// notFinite is an error with a custom message that wraps wire.ErrNotFinite.
type notFinite string

func (e notFinite) Error() string { return string(e) }
func (notFinite) Unwrap() error   { return wire.ErrNotFinite }

// checkRuns validates the parameter ranges of a row-sparse contribution, and that the job accepts one.
func (v *validator) checkRuns(c *Contribution) error {
	if c.Runs == nil {
		return nil
	}
	if v.plan.Bundle > 1 {
		return errors.New("a job with bundle takes no row-sparse gradients")
	}
	if !v.plan.Rule.Runs || v.plan.Push != wire.F32 {
		return fmt.Errorf("the optimizer %s, or the job's encoding, takes no row-sparse gradients", v.plan.Rule.Name)
	}
	end := -1
	for _, r := range c.Runs {
		if r.Lo <= end || r.Hi <= r.Lo || r.Hi > v.plan.Layout.P {
			return fmt.Errorf("run of parameters %d to %d is empty, touches the one before or leaves the model", r.Lo, r.Hi)
		}
		end = r.Hi
	}
	return nil
}

// firstBad describes the first non-finite or too large value in c's tensors. It returns "" if there is none.
func (v *validator) firstBad(c *Contribution) string {
	if v.plan.Push == wire.Seeds {
		return "" // only the weights must be finite
	}
	for _, role := range v.plan.Roles(c.Step) {
		x := c.tensor(role)
		if i := FirstBad(v.plan, x, c.Runs); i >= 0 {
			return v.whichBad(role, i, x[i])
		}
	}
	return ""
}

// whichBad describes the invalid value x at parameter index i for an error message, naming its tensor and role.
func (v *validator) whichBad(role optim.Role, i int, x float32) string {
	t := v.plan.Layout.Find(i)
	text := fmt.Sprintf("%v of tensor %q is %v at element %d", role, t.Name, x, i-t.Offset)
	switch a := math.Abs(float64(x)); {
	case !(a <= math.MaxFloat32):
	case v.plan.MaxDelta > 0 && a > v.plan.MaxDelta:
		text += fmt.Sprintf(", beyond federated.max_delta, %v", v.plan.MaxDelta)
	default:
		text += fmt.Sprintf(", beyond the range of the encoding %v", v.plan.Push)
	}
	return text
}

// badScalar describes what is invalid about c's loss or example count. It returns "" if both are valid.
func badScalar(c *Contribution) string {
	switch {
	case math.IsNaN(c.Loss) || math.IsInf(c.Loss, 0):
		return fmt.Sprintf("the loss is %v", c.Loss)
	case !(c.Examples >= 0) || math.IsInf(c.Examples, 0):
		return fmt.Sprintf("the weight (examples) is %v", c.Examples)
	}
	return ""
}

// FirstBad returns the index of the first value in x that shards would reject, or −1. A value is rejected if it is not
// finite in the job's encoding or exceeds the job's limit. If runs is not nil, only those ranges are checked.
func FirstBad(p *plan.Worker, x []float32, runs []layout.Range) int {
	if i := FirstNonFinite(x, runs, p.Push); i >= 0 || p.MaxDelta == 0 {
		return i
	}
	if runs == nil {
		for _, t := range p.Layout.Tensors {
			if !t.Buffer {
				runs = append(runs, layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len})
			}
		}
	}
	for _, r := range runs {
		if i := aggregate.Beyond(x[r.Lo:r.Hi], p.MaxDelta); i >= 0 {
			return r.Lo + i
		}
	}
	return -1
}

// FirstNonFinite returns the index of the first value in x that is not finite in encoding e, or −1. If runs is not nil,
// only those ranges are checked.
func FirstNonFinite(x []float32, runs []layout.Range, e wire.Encoding) int {
	if runs == nil {
		return e.FirstNonFinite(x)
	}
	for _, r := range runs {
		if i := wire.FirstNonFinite(x[r.Lo:r.Hi]); i >= 0 {
			return r.Lo + i
		}
	}
	return -1
}

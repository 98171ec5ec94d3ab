package protocol

import (
	"errors"
	"fmt"

	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/layout"
)

// SecureSum holds the settings of a job whose servers see only the sum of its sites' updates.
type SecureSum struct {
	Sites []string         // the names in the roster
	Rule  aggregate.Solver // the mean in fixed point, whose factors the sites apply themselves
	Bound float64          // the magnitude that the sum has room for at a site with the most examples
}

// ErrConfigureSecure refuses the hook configure in a job with a secure sum.
var ErrConfigureSecure = errors.New("configure does not go with secure_sum, because a config singles out a site: " +
	"leave it out")

// CheckSummand returns an error if the update x of a site with the given examples could overflow the job's secure sum.
// It returns nil in other jobs. The error quotes a value of x, so it must not leave the site.
func (t *Terms) CheckSummand(x []float32, examples float64) error {
	if t.SecureSum == nil {
		return nil
	}
	if examples > t.MaxExamples {
		return fmt.Errorf("%.0f examples exceed federated.max_examples, %.0f: raise that field", examples, t.MaxExamples)
	}
	bound := t.SecureSum.Bound * t.headroom(examples)
	for _, tensor := range t.Layout.Tensors {
		values := x[tensor.Offset : tensor.Offset+tensor.Len]
		if i := aggregate.Beyond(values, bound); i >= 0 && IsSummed(&tensor) {
			return fmt.Errorf("the update of tensor %q has the value %v, and with %.0f examples secure_sum has room for %.6g: %s",
				tensor.Name, values[i], examples, bound, t.MaxDeltaAdvice(x, examples))
		}
	}
	return nil
}

// headroom returns the factor by which the values of a site with the given examples may exceed [SecureSum.Bound].
func (t *Terms) headroom(examples float64) float64 {
	if t.SecureSum.Rule.Spec().By != aggregate.ByExamples {
		return 1
	}
	return t.MaxExamples / max(1, examples)
}

// maxDeltaMargin leaves room for later rounds and other sites. It costs two bits of the sum.
const maxDeltaMargin = 4

// MaxDeltaAdvice names the smallest federated.max_delta that admits the update x of a client with the given examples,
// with a margin. The text discloses the size of x, so it must not leave the site.
func (t *Terms) MaxDeltaAdvice(x []float32, examples float64) string {
	least := 0.0
	for _, tensor := range t.Layout.Tensors {
		largest := vec.MaxAbs(x[tensor.Offset : tensor.Offset+tensor.Len])
		if !tensor.Buffer { // Once the field is set, it limits these values whatever their weight.
			least = max(least, largest)
		} else if t.SecureSum != nil && IsSummed(&tensor) {
			least = max(least, largest/t.headroom(examples))
		}
	}
	if !(maxDeltaMargin*least <= 1e30) {
		return "no federated.max_delta has room for that, so check the client's data"
	}
	return fmt.Sprintf("raise federated.max_delta to %.2g, which is %d times what this update needs (far more would round "+
		"updates away)", maxDeltaMargin*least, maxDeltaMargin)
}

// IsSummed reports whether a secure sum covers a tensor. Sites send masked zeros for buffers that servers do not merge.
func IsSummed(t *layout.Tensor) bool { return !t.Buffer || !t.Merge.Fixed() }

// Accumulates reports whether shards add contributions to running sums, and do not read them one by one in the update.
func (t *Terms) Accumulates() bool { return t.Tickets > 0 || t.SecureSum != nil }

package losses

import (
	"errors"
	"math"
	"slices"
	"strings"
)

// maskedLogit replaces a logit of minus infinity, for which p·log p would be NaN. With maskedLogit, the probability p
// is exactly 0 and so is p·log p, as in torch.distributions.
const maskedLogit = -1e6

// isMasked reports whether c holds logits, some of which are minus infinity.
func isMasked(c matrix) bool {
	logits := strings.HasSuffix(c.Name, "logits") || slices.Contains(strings.Fields("adversarial counterpart rationale transformed target_domain dynamics_outputs"), c.Name)
	return logits && slices.Contains(c.data, math.Inf(-1))
}

// computeMasked evaluates a request with logits of minus infinity. It computes the loss twice, replacing those logits
// with a different large negative number each time. If the results differ, the true loss is not finite, and
// computeMasked returns an error.
func (f *formula) computeMasked(q *request) (out []matrix, err error) {
	var values [2]float64
	for i := range values {
		finite := *q
		finite.Columns = slices.Clone(q.Columns)
		for k, c := range q.Columns {
			if !isMasked(c) {
				continue
			}
			data, allowed := slices.Clone(c.data), make([]float64, len(c.data))
			for j, x := range data {
				if math.IsInf(x, -1) {
					data[j] = maskedLogit * float64(2-i)
				} else {
					allowed[j] = 1
				}
			}
			if finite.Columns[k].data = data; c.Name == "logits" {
				finite.allowed = allowed
			}
		}
		if out, err = f.compute(&finite); err != nil {
			return nil, err
		}
		values[i] = out[0].data[0]
	}
	if math.Abs(values[0]-values[1]) > 1e-8*max(1, math.Abs(values[1])) {
		return nil, errors.New("the loss has no finite value with these logits of minus infinity: " +
			"mask no label or chosen action, mask the old and the reference logits alike, or leave the masked classes out")
	}
	for _, g := range out[1 : 1+len(q.By)] {
		for j, x := range find(q.Columns, g.Name).data {
			if math.IsInf(x, -1) {
				g.data[j] = 0
			}
		}
	}
	return out, nil
}

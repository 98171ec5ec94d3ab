package prefer

import "math"

// Vote is what raters and a model say of two answers.
//
// Chen et al., NeurIPS 2024.
type Vote struct {
	Share float64 // of the raters who prefer the first
	Lead  float64 // the model's log-probability per token of the first, less that of the second
}

// Ranked reports whether the model ranks the answers as the raters do.
func (v Vote) Ranked() bool { return (v.Share-0.5)*v.Lead > 0 }

// Ideal returns the lead under the exact optimum of DPO with this model as the reference, and
// reports whether that ranks as the raters do. Probabilities within 5 % are a tie.
func (v Vote) Ideal(beta float64) (lead float64, ranked bool) {
	some := func(share float64) float64 {
		if share == 0 {
			return 1e-3
		}
		return share
	}
	lead = math.Log(some(v.Share)/some(1-v.Share))/beta + v.Lead
	if math.Abs(math.Expm1(lead)) <= 0.05 {
		return lead, v.Share == 0.5
	}
	return lead, Vote{v.Share, lead}.Ranked()
}

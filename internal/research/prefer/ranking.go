package prefer

import "math"

// Vote holds the preference of human raters and of a model between two responses.
//
// Chen et al., NeurIPS 2024.
type Vote struct {
	Share float64 // fraction of the raters that prefer the first response
	Lead  float64 // the model's log-probability per token of the first response minus the second
}

// Ranked reports whether the model prefers the same response as the majority of the raters.
func (v Vote) Ranked() bool { return (v.Share-0.5)*v.Lead > 0 }

// Ideal returns the Lead that the exact optimum of DPO would have with this model as its reference, and reports whether
// that optimum agrees with the raters. Probabilities within 5 % of each other count as a tie.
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

// RankingBound returns the DPO loss that a pair must reach before the trained model ranks it correctly, so a smaller
// bound means a harder pair (theorem 4.1 of Chen et al.). The deficit is the reference's log-probability of the rejected
// response minus its log-probability of the chosen one, each summed over the tokens.
func RankingBound(deficit, beta float64) float64 {
	x := beta * deficit
	return max(-x, 0) + math.Log1p(math.Exp(-math.Abs(x)))
}

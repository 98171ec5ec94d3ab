package decide

import "math"

// OnlineKnapsack describes an online knapsack of capacity 1. Items arrive one by one, and each must be admitted or rejected at
// once. Their densities, which are value per weight, lie between Low and High, with 0 < Low < High.
//
// Lechowicz et al., "Time Fairness in Online Knapsack Problems". The thresholds follow adamlechowicz/fair-knapsack; the
// paper's text was not read.
type OnlineKnapsack struct{ Low, High float64 }

// Threshold returns the least density that is admitted when the given share of the knapsack is filled.
type Threshold func(filled float64) float64

// Item is an offer to a [OnlineKnapsack].
type Item struct{ Value, Weight float64 }

// Classic is the threshold (Low/e)·(High·e/Low)^filled, which has the best competitive ratio. It favours early items.
func (k OnlineKnapsack) Classic(filled float64) float64 {
	return k.Low / math.E * math.Pow(k.High*math.E/k.Low, filled)
}

// Fair returns the extended constant threshold (ECT), which admits every item until the share alpha is filled. alpha
// must be below 1, and at least 1/(1 + ln(High/Low)), where the result admits the same items as [OnlineKnapsack.Classic].
func (k OnlineKnapsack) Fair(alpha float64) Threshold {
	beta := lambertW(k.High*(1-alpha)/(k.Low*alpha)) / (1 - alpha)
	return func(filled float64) float64 {
		if filled < alpha {
			return k.Low
		}
		return k.High * math.Exp(beta*(filled-1))
	}
}

// Randomized returns a constant threshold, which treats early and late items alike. Draw u uniformly from [0, 1], once
// for the whole sequence.
func (k OnlineKnapsack) Randomized(u float64) Threshold {
	return func(float64) float64 { return k.Classic(u) }
}

// Predicted returns the learning-augmented threshold (LA-ECT). It reserves the share trust, from 0 to 1, for items that
// reach the predicted density, and fills the rest as [OnlineKnapsack.Classic] does.
func (k OnlineKnapsack) Predicted(density, trust float64) Threshold {
	return func(filled float64) float64 {
		if trust == 1 {
			return density
		}
		if early := k.Classic(filled / (1 - trust)); early < density {
			return early
		}
		return max(density, k.Classic((filled-trust)/(1-trust)))
	}
}

// Admit offers the items in order, and returns the indexes of those that fit and reach the threshold.
func (t Threshold) Admit(items []Item) (admitted []int) {
	filled := 0.0
	for i, item := range items {
		if filled+item.Weight <= 1 && item.Value/item.Weight >= t(filled) {
			admitted = append(admitted, i)
			filled += item.Weight
		}
	}
	return admitted
}

// lambertW solves w·exp(w) = x for x ≥ 0 by Newton's method, which descends to the solution from ln(1 + x).
func lambertW(x float64) float64 {
	w := math.Log1p(x)
	for range 50 {
		w -= (w - x*math.Exp(-w)) / (1 + w)
	}
	return w
}

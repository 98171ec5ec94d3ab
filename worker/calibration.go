package worker

import "math"

// calibrationBins is the number of confidence intervals over which the calibration error is computed.
const calibrationBins = 15

// Calibration is the expected calibration error of the model at params on the test part:
// how far its confidence in the class that it names is from how often that class is right,
// averaged over the examples in bins of equal confidence.
//
// Guo et al., "On Calibration of Modern Neural Networks", ICML 2017, arXiv:1706.04599.
func (t *Task) Calibration(params []float32) (float64, error) {
	m, err := t.NewModel()
	if err != nil {
		return 0, err
	}
	k := t.Test.Classes
	scores := make([]float32, t.Test.N*k)
	m.Scores(params, t.Test.X, t.Test.N, scores)
	var gap [calibrationBins]float64 // sum of confidence − right
	for i, y := range t.Test.Y {
		best, confidence := confident(scores[i*k : (i+1)*k])
		bin := min(int(confidence*calibrationBins), calibrationBins-1)
		gap[bin] += confidence
		if best == int(y) {
			gap[bin]--
		}
	}
	sum := 0.0
	for _, g := range gap {
		sum += math.Abs(g)
	}
	return sum / math.Max(1, float64(t.Test.N)), nil
}

// confident returns the class with the greatest score and its softmax probability.
func confident(scores []float32) (best int, p float64) {
	for i, s := range scores {
		if s > scores[best] {
			best = i
		}
	}
	sum := 0.0
	for _, s := range scores {
		sum += math.Exp(float64(s) - float64(scores[best]))
	}
	return best, 1 / sum
}

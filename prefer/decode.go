package prefer

// Mix turns the scores of the next token into the log-probabilities of their geometric mixture
// with a share of the reference's.
//
// Calandriello et al., 2024 (IPO-MD).
func Mix(scores, reference []float64, share float64) {
	for i, z := range reference {
		scores[i] = (1-share)*scores[i] + share*z
	}
	Normalize(scores)
}

// Guide adds to the scores of the top likeliest tokens beta times their values, less the mean of
// those values. It does not normalise.
//
// Han et al., 2024 (value augmented sampling).
func Guide(scores, values []float64, beta float64, top int) {
	likeliest, mean := descending(scores)[:min(top, len(scores))], 0.0
	for _, i := range likeliest {
		mean += values[i] / float64(len(likeliest))
	}
	for _, i := range likeliest {
		scores[i] += beta * (values[i] - mean)
	}
}

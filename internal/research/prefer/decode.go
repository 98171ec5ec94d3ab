package prefer

// Mix overwrites the next-token logits scores with the log-probabilities of their geometric mixture with the reference
// model's logits. share is the weight of the reference.
//
// Calandriello et al., 2024 (IPO-MD).
func Mix(scores, reference []float64, share float64) {
	for i, z := range reference {
		scores[i] = (1-share)*scores[i] + share*z
	}
	Normalize(scores)
}

// Guide adjusts the logits scores of the top most likely tokens in place: it adds beta times the difference between
// each token's value and the mean of these values. It does not normalise the result.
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

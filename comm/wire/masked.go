package wire

// maskedBytes returns the size of a [Masked] payload of n values, which ends with a check word.
func maskedBytes(n int) int { return 8 * (n + 1) }

// AddMasked adds the words of a [Masked] payload to sum, modulo 2⁶⁴, and returns its check word. The payload must have
// len(sum) values.
func AddMasked(sum []int64, payload []byte) (check int64) {
	words := viewInt64s(payload)
	for i, word := range words[:len(sum)] {
		sum[i] += word
	}
	return words[len(sum)]
}

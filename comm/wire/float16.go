package wire

import "tributary/internal/base/vec"

// float16s is the codec for [F16], IEEE 754 half precision. It keeps 11 significant bits for magnitudes from 6·10⁻⁵ to
// 65504, and fewer below.
type float16s struct{}

func (float16s) bytes(n int, _ *How) int { return 2 * n }

func (float16s) encode(dst []byte, x []float32, _ *How) []byte {
	return appendHalves(dst, x, vec.EncodeF16)
}

func (float16s) check(payload []byte, n int) (int, error) {
	if len(payload) == 2*n && vec.FiniteF16(payload) {
		return -1, nil
	}
	return checkHalves(payload, n, 0x7c00)
}

func (float16s) decode(dst []float32, payload []byte, _, lo int) {
	decodeHalves(dst, payload[2*lo:], vec.DecodeF16)
}

package wire

// float32s is the codec for [F32], uncompressed float32 values.
type float32s struct{}

func (float32s) bytes(n int, _ *How) int { return 4 * n }

func (float32s) encode(dst []byte, x []float32, _ *How) []byte { return append(dst, Bytes32(x)...) }

func (float32s) check(payload []byte, n int) (int, error) {
	if len(payload) != 4*n {
		return -1, errLength(payload, n)
	}
	for i := range n {
		if w := le.Uint32(payload[4*i:]); w&infinite == infinite {
			return i, nil
		}
	}
	return -1, nil
}

func (float32s) decode(dst []float32, payload []byte, _, lo int) { CopyFloat32s(dst, payload[4*lo:]) }

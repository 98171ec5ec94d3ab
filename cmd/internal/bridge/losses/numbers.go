package losses

import (
	"bufio"
	"slices"

	"tributary/comm/wire"
)

// piece is how many numbers are read or written at a time.
const piece = 1 << 13

// readNumbers reads the data of m. It allocates as the numbers arrive, so that a false shape cannot waste memory.
func (s *scratch) readNumbers(r *bufio.Reader, m *matrix) error {
	var narrow [piece]float32
	width, start := 8, len(s.numbers)
	if m.Float32 {
		width = 4
	}
	for left := m.Rows * m.Cols; left > 0; left -= piece {
		n, at := min(left, piece), len(s.numbers)
		b, err := r.Peek(width * n)
		if err != nil {
			return err
		}
		s.numbers = slices.Grow(s.numbers, n)[:at+n]
		if m.Float32 {
			wire.CopyFloat32s(narrow[:n], b)
			convert(s.numbers[at:], narrow[:n])
		} else {
			wire.CopyFloat64s(s.numbers[at:], b)
		}
		_, _ = r.Discard(len(b)) // The bytes are buffered, so this cannot fail.
	}
	m.data = slices.Clip(s.numbers[start:])
	return nil
}

func writeNumbers(w *bufio.Writer, m *matrix) error {
	if !m.Float32 {
		_, err := w.Write(wire.Bytes64(m.data))
		return err
	}
	narrow := make([]float32, min(8*piece, len(m.data)))
	for part := range slices.Chunk(m.data, 8*piece) {
		convert(narrow, part)
		if _, err := w.Write(wire.Bytes32(narrow[:len(part)])); err != nil {
			return err
		}
	}
	return nil
}

func convert[To, From float32 | float64](to []To, from []From) {
	to = to[:len(from)]
	for i, x := range from {
		to[i] = To(x)
	}
}

package protocol

import (
	"errors"
	"slices"

	"tributary/comm/wire"
	"tributary/layout"
)

// AppendPush appends the tail of a push of x, the numbers of chunk ci, to dst. Buffers,
// such as the running means of a normalization, are values and no gradients: encodings
// beside bfloat16 get zeros in their place, and they stand behind the tail as they are.
func AppendPush(dst []byte, l *layout.Layout, ci int, e wire.Encoding, x []float32, how *wire.How) []byte {
	beside := besides(l, ci, e)
	if len(beside) == 0 {
		return e.Append(dst, x, how)
	}
	y := slices.Clone(x)
	for _, r := range beside {
		clear(y[r.Lo:r.Hi])
	}
	dst = e.Append(dst, y, how)
	for _, r := range beside {
		dst = append(dst, wire.Bytes32(x[r.Lo:r.Hi])...)
	}
	return dst
}

// besides are the parts of chunk ci, counted from its start, that travel as float32
// beside an encoding.
func besides(l *layout.Layout, ci int, e wire.Encoding) (parts []layout.Range) {
	if e == wire.F32 || e == wire.BF16 {
		return nil
	}
	return l.Buffers(ci)
}

// BesideBytes is what the tail of a push of chunk ci has beside the encoding's part.
func BesideBytes(l *layout.Layout, ci int, e wire.Encoding) (n int) {
	for _, r := range besides(l, ci, e) {
		n += 4 * r.Len()
	}
	return n
}

// splitPush returns the encoding's part of a tail that AppendPush made, and the rest.
func splitPush(l *layout.Layout, ci int, e wire.Encoding, tail []byte) (encoded, beside []byte, err error) {
	n := BesideBytes(l, ci, e)
	if len(tail) < n {
		return nil, nil, errors.New("buffers are missing")
	}
	return tail[:len(tail)-n], tail[len(tail)-n:], nil
}

// CheckPush says what is wrong with the tail of a push, see [wire.Encoding.Check].
func CheckPush(l *layout.Layout, ci int, e wire.Encoding, tail []byte) (bad int, err error) {
	encoded, beside, err := splitPush(l, ci, e, tail)
	if err != nil {
		return -1, err
	}
	if bad, err = e.Check(encoded, l.Chunk(ci).Len()); bad >= 0 || err != nil {
		return bad, err
	}
	for _, r := range besides(l, ci, e) {
		if i, _ := wire.F32.Check(beside[:4*r.Len()], r.Len()); i >= 0 {
			return r.Lo + i, nil
		}
		beside = beside[4*r.Len():]
	}
	return -1, nil
}

// DecodePush overwrites dst with the numbers from lo on that the tail of a push of chunk
// ci carries. AppendPush made it, or it was checked.
func DecodePush(dst []float32, l *layout.Layout, ci int, e wire.Encoding, tail []byte, lo int) {
	encoded, beside, err := splitPush(l, ci, e, tail)
	if err != nil {
		panic("protocol: " + err.Error())
	}
	e.Decode(dst, encoded, l.Chunk(ci).Len(), lo)
	if len(beside) == 0 {
		return
	}
	for _, r := range besides(l, ci, e) {
		if from, to := max(r.Lo, lo), min(r.Hi, lo+len(dst)); from < to {
			wire.CopyFloat32s(dst[from-lo:to-lo], beside[4*(from-r.Lo):])
		}
		beside = beside[4*r.Len():]
	}
}

// SendsResidual reports whether contributions to step t carry the residual behind them, in
// a job of so many steps with a cut every so many.
func SendsResidual(t, steps, cutEvery uint64) bool {
	return t+1 == steps || cutEvery > 0 && (t+1)%cutEvery == 0
}

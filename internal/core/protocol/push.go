package protocol

import (
	"errors"
	"slices"

	"tributary/comm/wire"
	"tributary/layout"
)

// AppendPush encodes x, the values of chunk ci, as the payload of a push and appends it to dst. Buffers, such as the
// running means of batch normalization, are not gradients and must not be compressed. Encodings other than float32 and
// bfloat16 therefore encode zeros in their place, and the buffers follow as float32.
func AppendPush(dst []byte, l *layout.Layout, ci int, e wire.Encoding, x []float32, how *wire.How) []byte {
	buffers := rawBuffers(l, ci, e)
	if len(buffers) == 0 {
		return e.Append(dst, x, how)
	}
	y := slices.Clone(x)
	for _, r := range buffers {
		clear(y[r.Lo:r.Hi])
	}
	dst = e.Append(dst, y, how)
	for _, r := range buffers {
		dst = append(dst, wire.Bytes32(x[r.Lo:r.Hi])...)
	}
	return dst
}

// rawBuffers returns the ranges of chunk ci, relative to its start, that are sent as float32 instead of in encoding e.
func rawBuffers(l *layout.Layout, ci int, e wire.Encoding) (parts []layout.Range) {
	if e == wire.F32 || e == wire.BF16 || e == wire.Masked {
		return nil
	}
	return l.Buffers(ci)
}

// BufferBytes returns the size of the uncompressed buffers that follow the encoded values in a push of chunk ci.
func BufferBytes(l *layout.Layout, ci int, e wire.Encoding) (n int) {
	for _, r := range rawBuffers(l, ci, e) {
		n += 4 * r.Len()
	}
	return n
}

// splitPush splits a payload written by [AppendPush] into the encoded values and the uncompressed buffers.
func splitPush(l *layout.Layout, ci int, e wire.Encoding, payload []byte) (encoded, buffers []byte, err error) {
	n := BufferBytes(l, ci, e)
	if len(payload) < n {
		return nil, nil, errors.New("buffers are missing")
	}
	return payload[:len(payload)-n], payload[len(payload)-n:], nil
}

// CheckPush validates the payload of a push of chunk ci. It returns an error if the payload is malformed, and otherwise
// the index of the first non-finite value, or −1. See [wire.Encoding.Check].
func CheckPush(l *layout.Layout, ci int, e wire.Encoding, payload []byte) (bad int, err error) {
	encoded, buffers, err := splitPush(l, ci, e, payload)
	if err != nil {
		return -1, err
	}
	if bad, err = e.Check(encoded, l.Chunk(ci).Len()); bad >= 0 || err != nil {
		return bad, err
	}
	for _, r := range rawBuffers(l, ci, e) {
		if i, _ := wire.F32.Check(buffers[:4*r.Len()], r.Len()); i >= 0 {
			return r.Lo + i, nil
		}
		buffers = buffers[4*r.Len():]
	}
	return -1, nil
}

// DecodePush fills dst with the values in the payload of a push of chunk ci, starting at element lo of the chunk. The
// payload must come from [AppendPush] or have passed [CheckPush].
func DecodePush(dst []float32, l *layout.Layout, ci int, e wire.Encoding, payload []byte, lo int) {
	encoded, buffers, err := splitPush(l, ci, e, payload)
	if err != nil {
		panic("protocol: " + err.Error())
	}
	e.Decode(dst, encoded, l.Chunk(ci).Len(), lo)
	if len(buffers) == 0 {
		return
	}
	for _, r := range rawBuffers(l, ci, e) {
		if from, to := max(r.Lo, lo), min(r.Hi, lo+len(dst)); from < to {
			wire.CopyFloat32s(dst[from-lo:to-lo], buffers[4*(from-r.Lo):])
		}
		buffers = buffers[4*r.Len():]
	}
}

// SendsResidual reports whether contributions to step t must include the error-feedback residual. They must if a
// checkpoint follows the step: at the end of the job's steps, or at a multiple of checkpointEvery.
func SendsResidual(t, steps, checkpointEvery uint64) bool {
	return t+1 == steps || checkpointEvery > 0 && (t+1)%checkpointEvery == 0
}

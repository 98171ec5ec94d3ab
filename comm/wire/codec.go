package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// A frame consists of magic(2) version(1) flags(1) headerLen(u32 LE), the msgpack header, zero padding to a multiple of
// eight bytes, and the raw payload.
const (
	magic0, magic1 = 'T', 'b'
	version        = 1
	prefixLen      = 8

	MaxHeaderBytes = 64 << 10
	MaxTokenBytes  = 64      // job and worker names
	MaxTextBytes   = 4 << 10 // text of an error; longer texts are truncated when sent
)

// AppendHeader appends the part of a frame that precedes the payload, so that a frame can be written without copying
// the payload. Its length is a multiple of eight bytes. h is not modified, and the only allocation is dst's growth.
func AppendHeader(dst []byte, h *Header) []byte { return appendFrame(dst, h, nil) }

// Append appends the frame for h and payload to dst, which grows at most once.
func Append(dst []byte, h *Header, payload []byte) []byte { return appendFrame(dst, h, payload) }

func appendFrame(dst []byte, h *Header, payload []byte) []byte {
	e := encoders.Get().(*encoder)
	count, fields := e.encode(h)
	n := len(count) + len(fields)
	dst = slices.Grow(dst, prefixLen+n+padding(n)+len(payload))
	dst = append(dst, magic0, magic1, version, 0)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(n))
	dst = append(append(dst, count...), fields...)
	encoders.Put(e)
	var zeros [8]byte
	dst = append(dst, zeros[:padding(n)]...)
	return append(dst, payload...)
}

// Size returns the length of the frame that Append produces for h and payload.
func Size(h *Header, payload []byte) int {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	count, fields := e.encode(h)
	n := len(count) + len(fields)
	return prefixLen + n + padding(n) + len(payload)
}

// HeadLen returns the offset of a frame's payload, given the frame's first eight bytes. It returns −1 if they do not
// start a valid frame.
func HeadLen(prefix []byte) int {
	if len(prefix) < prefixLen || prefix[0] != magic0 || prefix[1] != magic1 {
		return -1
	}
	n := binary.LittleEndian.Uint32(prefix[4:])
	if n > MaxHeaderBytes {
		return -1
	}
	return prefixLen + int(n) + padding(int(n))
}

func padding(headerLen int) int { return -headerLen & 7 }

// These errors for malformed frames need no details, so they are allocated once.
var (
	errNoFrame = fmt.Errorf("%w: not a frame of this protocol", ErrBadMessage)
	errPadding = fmt.Errorf("%w: padding is not zero", ErrBadMessage)
)

// Decode parses one frame. The message's Tail aliases frame, so frame must not change until release is called. release,
// which may be nil, is called when the message is released, and never if Decode fails. Errors wrap [ErrBadMessage], or
// [ErrNotFinite] for a NaN or Inf in Loss, Value or Examples. Decode is safe on untrusted input: allocations are
// bounded by the frame's size.
func Decode(frame []byte, release func()) (*Message, error) {
	head, payload, err := split(frame)
	if err != nil {
		return nil, err
	}
	if err := prescan(head); err != nil {
		return nil, err
	}
	m := &Message{Tail: payload, release: release}
	d := decoders.Get().(*decoder)
	err = d.decode(head, &m.Header)
	decoders.Put(d)
	if err != nil {
		return nil, err
	}
	if err := m.Header.Check(); err != nil {
		return nil, err
	}
	return m, nil
}

// split validates a frame's envelope and returns its msgpack header and its payload.
func split(frame []byte) (head, payload []byte, err error) {
	if len(frame) < prefixLen || frame[0] != magic0 || frame[1] != magic1 {
		return nil, nil, errNoFrame
	}
	if frame[2] != version || frame[3] != 0 {
		return nil, nil, fmt.Errorf("%w: protocol version %d with flags %#x; this process speaks version %d without flags", ErrBadMessage,
			frame[2], frame[3], version)
	}
	n := binary.LittleEndian.Uint32(frame[4:])
	if n > MaxHeaderBytes || int(n)+padding(int(n)) > len(frame)-prefixLen {
		return nil, nil, fmt.Errorf("%w: header of %d bytes in a frame of %d", ErrBadMessage, n, len(frame))
	}
	end := prefixLen + int(n)
	for _, b := range frame[end : end+padding(int(n))] {
		if b != 0 {
			return nil, nil, errPadding
		}
	}
	return frame[prefixLen:end], frame[end+padding(int(n)):], nil
}

// Check returns an error if receivers would reject h. Senders call it first, because a receiver would silently drop an
// invalid header, such as one with a NaN loss.
func (h *Header) Check() error {
	switch {
	case h.Kind == 0 || h.Kind >= NumKinds:
		return fmt.Errorf("%w: unknown kind %d", ErrBadMessage, h.Kind)
	case CheckToken(h.Job) != nil:
		return fmt.Errorf("%w: invalid job name", ErrBadMessage)
	case h.Worker != "" && CheckToken(h.Worker) != nil:
		return fmt.Errorf("%w: invalid worker name", ErrBadMessage)
	case !finite(h.Loss):
		return fmt.Errorf("%w: loss %v", ErrNotFinite, h.Loss)
	case !finite(h.Value):
		return fmt.Errorf("%w: value %v", ErrNotFinite, h.Value)
	case !finite(h.Examples):
		return fmt.Errorf("%w: examples %v", ErrNotFinite, h.Examples)
	case h.Examples < 0:
		return fmt.Errorf("%w: %v examples", ErrBadMessage, h.Examples)
	}
	return nil
}

func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// CheckToken returns an error if s is not a valid name for a job, worker or server.
func CheckToken(s string) error {
	if s == "" || len(s) > MaxTokenBytes {
		return fmt.Errorf("%q must have 1 to %d characters", s, MaxTokenBytes)
	}
	for _, c := range []byte(s) {
		if c != '-' && c != '_' && (c < '0' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') {
			return fmt.Errorf("%q may hold only letters, digits, - and _", s)
		}
	}
	return nil
}

// Err returns nil if the message has no error code. Otherwise it returns an error that wraps the code and includes the
// sender's text.
func (h *Header) Err() error {
	switch {
	case h.Code == OK:
		return nil
	case h.Text == "":
		return h.Code
	}
	return fmt.Errorf("%w: %s", h.Code, h.Text)
}

package coding

import (
	"errors"

	"tributary/comm/wire"
	"tributary/internal/base/lossless"
)

var errForm = errors.New("a coded tensor does not fit its header or its base")

// receivedBase is the last payload that has arrived for a slot.
type receivedBase struct {
	job    *jobBases
	values []byte
}

// Decode fills payload, which has f.Bytes, from the code of a message. Nothing that the peer has sent is trusted. If kept
// is true, the peer must be told that f.Slot has begun to hold a base. After an error the two ends may disagree on a base,
// so the connection must end.
func (c *Channel) Decode(payload []byte, h *wire.Header, f Form, code []byte) (kept bool, err error) {
	w, ok := widthOf(h)
	if !ok || len(payload) != f.Bytes || f.Bytes <= LeastBytes {
		return false, errForm
	}
	values, kept := c.baseFor(h, f)
	switch {
	case values == nil && !f.OnBase:
		return false, lossless.Decode(payload, nil, code, w)
	case len(values) != len(payload):
		return false, errForm
	case f.OnBase:
		err = lossless.Decode(payload, values, code, w)
	default:
		err = lossless.Decode(payload, nil, code, w)
	}
	copy(values, payload)
	return kept && err == nil, err
}

// baseFor returns the memory of the slot that f names, or nil. It begins a new base if the job's terms leave room.
func (c *Channel) baseFor(h *wire.Header, f Form) (values []byte, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.received[f.Slot]; b != nil {
		return b.values, false
	}
	j := c.jobs[h.Job]
	if f.Slot == 0 || f.OnBase || j == nil || j.key.submission != h.Submission || !j.reserve(f.Bytes) {
		return nil, false
	}
	values = make([]byte, f.Bytes)
	c.received[f.Slot] = &receivedBase{j.jobBases, values}
	return values, true
}

// Free frees the base in a slot that the peer no longer uses.
func (c *Channel) Free(slot uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.freeLocked(slot)
}

func (c *Channel) freeLocked(slot uint64) {
	if b := c.received[slot]; b != nil {
		b.job.release(len(b.values))
		delete(c.received, slot)
	}
}

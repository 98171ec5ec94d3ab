package coding

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/lossless"
)

// Form says how a code becomes a payload. It travels before the message.
type Form struct {
	Bytes  int    // of the payload
	Slot   uint64 // If it is not 0, the receiver may keep the payload as the base with this number.
	OnBase bool   // The code is a difference from the base in Slot.
}

// slot is the sender's view of a base at the receiver.
type slot struct {
	number uint64
	id     uint64 // of the snapshot that was last sent
}

// Encoded is the result of [Channel.Encode].
type Encoded struct {
	Form
	Coded bool     // Otherwise the payload must travel raw.
	Freed []uint64 // The receiver must be told to free these slots, also if the payload travels raw.
	Spent time.Duration
}

// leastSaving is the part of a payload that its code must save, unless it becomes a base.
const leastSaving = 32

// Encode appends the code of a message's payload to dst, if the terms allow that and it is worth decoding.
func (c *Channel) Encode(dst []byte, h *wire.Header, payload []byte) (_ []byte, e Encoded) {
	w, ok := widthOf(h)
	j := c.job(h)
	if !ok || j == nil || len(payload) <= LeastBytes {
		return dst, e
	}
	e.Bytes = len(payload)
	start, at := len(dst), moment{h.Timeline, h.Step}
	var s *series
	if key, hasWeights := seriesOf(h, len(payload)); hasWeights {
		s = j.seriesAt(key, at)
	}
	e.Freed = c.tidy(j)
	if s == nil {
		dst, e.Spent = lossless.Append(dst, payload, nil, w)
	} else {
		var o outcome
		slot, base := c.slotOf(j, s)
		if dst, o = s.appendCode(dst, payload, w, at, base); o.id != 0 {
			slot.id, e.Slot, e.OnBase = o.id, slot.number, o.onBase
		}
		e.Spent = o.spent
	}
	if e.Coded = e.Slot != 0 || len(dst)-start <= len(payload)-len(payload)/leastSaving; !e.Coded {
		dst = dst[:start]
	}
	return dst, e
}

// job returns the state of a message's job, or nil if that has no terms.
func (c *Channel) job(h *wire.Header) *channelJob {
	c.mu.Lock()
	defer c.mu.Unlock()
	if j := c.jobs[h.Job]; j != nil && j.key.submission == h.Submission {
		return j
	}
	return nil
}

// slotOf returns the slot of a series, and the ID of the snapshot that the receiver is sure to hold there, or 0.
func (c *Channel) slotOf(j *channelJob, s *series) (_ *slot, base uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := j.slots[s]
	if x == nil {
		c.lastSlot++
		x = &slot{number: c.lastSlot}
		j.slots[s], c.unkept[x.number] = x, x
	}
	if c.unkept[x.number] != nil {
		return x, 0
	}
	return x, x.id
}

// tidy removes the slots of the series that have ended, and returns their numbers.
func (c *Channel) tidy(j *channelJob) (freed []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ends := j.ends.Load(); ends != j.seen {
		j.seen = ends
		for s, x := range j.slots {
			if s.ended.Load() {
				freed = append(freed, x.number)
				delete(j.slots, s)
				delete(c.unkept, x.number)
			}
		}
	}
	return freed
}

// Kept records that the peer has begun to keep the payloads of a slot.
func (c *Channel) Kept(slot uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unkept, slot)
}

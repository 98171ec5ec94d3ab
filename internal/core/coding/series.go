package coding

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"tributary/internal/base/lossless"
)

const (
	mostVersions = 2
	// snapshotCopies is the memory of a snapshot in multiples of its payload: the values, and their codes. Package plan
	// counts with the same number.
	snapshotCopies = 2
)

// series holds the latest versions that a process has sent of some weights, and their codes. Connections only remember
// the ID of their base, so a receiver that falls behind holds no memory here, and gets a code without a base.
type series struct {
	reserved      int    // bytes
	lap, interval uint64 // of its latest use, and since the one before; guarded by jobBases.mu
	ended         atomic.Bool

	mu        sync.Mutex
	snapshots []snapshot // the newest first; guarded by mu
	lastID    uint64     // guarded by mu
}

// snapshot is a private copy of a payload. A server's own parameters may change while they are sent.
type snapshot struct {
	id         uint64 // 0 if the snapshot is empty
	at         moment
	values     []byte
	against    uint64 // the ID of the base of difference, or 0
	difference []byte
	alone      []byte // the code without a base, or nil
}

// outcome describes a code.
type outcome struct {
	id     uint64 // of the snapshot that the receiver then has, or 0 if the payload does not become a base
	onBase bool
	spent  time.Duration
}

var scratch = sync.Pool{New: func() any { return new([]byte) }}

func (s *series) end() {
	s.ended.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.snapshots = nil
}

// appendCode appends the code of payload for a receiver that holds the snapshot with the ID base, or nothing if that is
// 0. Receivers that are in step get the same code, which is computed once.
func (s *series) appendCode(dst, payload []byte, w lossless.Width, at moment, base uint64) (_ []byte, o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.find(func(x *snapshot) bool { return bytes.Equal(x.values, payload) })
	if now == nil {
		// A receiver that is far behind must not take the base from all others.
		if len(s.snapshots) == 0 || s.snapshots[len(s.snapshots)-1].at.after(at) {
			dst, o.spent = lossless.Append(dst, payload, nil, w)
			return dst, o
		}
		o.spent = s.add(payload, w, at, base)
		now = &s.snapshots[0]
	}
	var spent time.Duration
	held := s.find(func(x *snapshot) bool { return x.id == base })
	switch start := len(dst); {
	case base != 0 && now.against == base:
		dst, o.onBase = append(dst, now.difference...), true
	case held != nil && lossless.Resembles(now.values, held.values, w):
		dst, spent = lossless.Append(dst, now.values, held.values, w)
		o.onBase = true
	case now.alone != nil:
		dst = append(dst, now.alone...)
	default:
		dst, spent = lossless.Append(dst, now.values, nil, w)
		if code := dst[start:]; len(code)+len(now.difference) <= len(payload) {
			now.alone = bytes.Clone(code)
		}
	}
	o.id, o.spent = now.id, o.spent+spent
	return dst, o
}

// find returns the newest snapshot that matches, or nil.
func (s *series) find(matches func(*snapshot) bool) *snapshot {
	for i := range s.snapshots {
		if x := &s.snapshots[i]; x.id != 0 && matches(x) {
			return x
		}
	}
	return nil
}

// add makes payload the newest snapshot, in the memory of the oldest. That may be the receivers' base, so add first
// computes the difference: from base if that is held, and otherwise from the newest snapshot.
func (s *series) add(payload []byte, w lossless.Width, at moment, base uint64) (spent time.Duration) {
	buffer := scratch.Get().(*[]byte)
	defer scratch.Put(buffer)
	*buffer = append((*buffer)[:0], payload...)
	own := (*buffer)[:len(payload):len(payload)]
	s.lastID++
	next := snapshot{id: s.lastID, at: at}
	from := s.find(func(x *snapshot) bool { return x.id == base })
	if from == nil {
		from = s.find(func(*snapshot) bool { return true })
	}
	if from != nil && lossless.Resembles(own, from.values, w) { // Under the rule external, Params carry gradients.
		*buffer, spent = lossless.Append(*buffer, own, from.values, w)
		if code := (*buffer)[len(own):]; len(code) <= len(own) {
			next.against, next.difference = from.id, bytes.Clone(code)
		}
	}
	next.values = append(s.snapshots[len(s.snapshots)-1].values[:0], own...)
	copy(s.snapshots[1:], s.snapshots)
	s.snapshots[0] = next
	return spent
}

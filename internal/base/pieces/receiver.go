package pieces

import (
	"cmp"
	"slices"
	"time"
)

const (
	// Window is the most pieces of one value that are in flight.
	Window = 16
	// TotalWindow is the default limit on the pieces in flight to one receiver: 64 MiB, which is a quarter of a
	// subscription's queue.
	TotalWindow = 256
	// maxBackoff limits the wait between probes, as a multiple of [Config.Retry].
	maxBackoff = 16
)

// Config configures a [Receiver].
type Config struct {
	PieceLen int           // in bytes, up to MaxLen; 0 means Len
	Total    int           // limit on the pieces of all values that are in flight; 0 means TotalWindow
	Retry    time.Duration // time without a piece after which a transfer sends its first probe
}

// Receiver fetches values, which the caller names by keys of type K. The caller sends what [Receiver.Requests] returns
// after each call that begins, advances or drops a transfer, and at regular intervals.
type Receiver[K comparable] struct {
	cfg       Config
	transfers []*transfer[K] // in the order in which they began
	probes    uint64         // the number of the latest probe of any transfer
	due       []Due[K]
}

// Due is a request that the caller must send to the holder of the value Key.
type Due[K comparable] struct {
	Key K
	Request
}

// Progress describes a transfer that is under way.
type Progress struct {
	Ref      Ref
	Received uint64        // in bytes
	Moved    time.Duration // when the latest piece arrived, or else when the transfer began
	// Unanswered counts the probes since the holder's latest reply. On a slow link it rises until the next piece arrives.
	Unanswered int
}

// Outcome is the state of a transfer after a reply.
type Outcome uint8

// The outcomes. The receiver forgets a transfer that is Complete or Mismatch.
const (
	Incomplete Outcome = iota // Pieces are missing, or the reply belongs to no transfer.
	Complete                  // The value has arrived.
	Mismatch                  // All pieces have arrived, but the holder has changed the value since it offered it.
)

type transfer[K comparable] struct {
	Progress
	key     K
	data    []byte
	next    uint64    // the first offset that was never requested
	pending []pending // by ascending offset
	summed  Ref       // of the bytes before the first missing piece

	probeAt, wait time.Duration
}

// pending is a piece that was requested and has not arrived.
type pending struct {
	at     uint64
	probes uint64 // the number of the latest probe before the request
	unsent bool   // The request is new, or a probe has shown that it or its answer was lost.
}

// NewReceiver returns a receiver without transfers.
func NewReceiver[K comparable](cfg Config) *Receiver[K] {
	cfg.PieceLen = cmp.Or(cfg.PieceLen, Len)
	cfg.Total = cmp.Or(cfg.Total, TotalWindow)
	return &Receiver[K]{cfg: cfg}
}

// Begin starts to fetch the value ref into buffer, and replaces any transfer with the same key. The caller checks an
// offered length before it allocates the buffer. Begin panics unless buffer has that length, and is not empty.
func (r *Receiver[K]) Begin(key K, ref Ref, buffer []byte, now time.Duration) {
	if ref.Len == 0 || uint64(len(buffer)) != ref.Len {
		panic("pieces: the buffer is empty, or does not have the length of the value")
	}
	r.Drop(key)
	r.transfers = append(r.transfers, &transfer[K]{Progress: Progress{Ref: ref, Moved: now}, key: key, data: buffer})
}

// Expect notes that the holder sends the first pieces of a transfer unasked, up to [Window], which saves a round trip.
// It must directly follow [Receiver.Begin]. Such a piece is requested only if a probe shows that it was lost.
func (r *Receiver[K]) Expect(key K, pieces int, now time.Duration) {
	t := r.find(key)
	for len(t.pending) < min(pieces, Window) && t.next < t.Ref.Len {
		t.pending = append(t.pending, pending{at: t.next, probes: r.probes})
		t.next += r.lengthAt(t, t.next)
	}
	t.resetTimer(now, r.cfg.Retry)
}

// Drop ends the transfer with the given key, if there is one. Its buffer is no longer written.
func (r *Receiver[K]) Drop(key K) { r.DropIf(func(k K) bool { return k == key }) }

// DropIf ends the transfers whose keys satisfy drop.
func (r *Receiver[K]) DropIf(drop func(K) bool) {
	r.transfers = slices.DeleteFunc(r.transfers, func(t *transfer[K]) bool { return drop(t.key) })
}

// Len returns the number of transfers that are under way.
func (r *Receiver[K]) Len() int { return len(r.transfers) }

// Progress describes the transfer with the given key. ok is false if there is none.
func (r *Receiver[K]) Progress(key K) (p Progress, ok bool) {
	if t := r.find(key); t != nil {
		return t.Progress, true
	}
	return Progress{}, false
}

func (r *Receiver[K]) find(key K) *transfer[K] {
	for _, t := range r.transfers {
		if t.key == key {
			return t
		}
	}
	return nil
}

// ProbeNow makes every transfer probe in the next call of [Receiver.Requests], for example because a route has failed.
func (r *Receiver[K]) ProbeNow() {
	for _, t := range r.transfers {
		t.probeAt, t.wait = 0, r.cfg.Retry
	}
}

// Requests returns the requests and probes that are due. They are valid until its next call. The transfers share the
// total window equally, and the oldest go first if there are more transfers than the window has pieces.
func (r *Receiver[K]) Requests(now time.Duration) []Due[K] {
	r.due = r.due[:0]
	room := r.cfg.Total
	for _, t := range r.transfers {
		room -= len(t.pending)
	}
	for _, t := range r.transfers {
		if len(t.pending) == 0 {
			t.resetTimer(now, r.cfg.Retry)
		}
		share := min(Window, max(1, r.cfg.Total/len(r.transfers)))
		for ; room > 0 && len(t.pending) < share && t.next < t.Ref.Len; room-- {
			t.pending = append(t.pending, pending{at: t.next, unsent: true})
			t.next += r.lengthAt(t, t.next)
		}
		r.sendUnsent(t)
		r.probeIfDue(t, now)
	}
	return r.due
}

func (r *Receiver[K]) lengthAt(t *transfer[K], at uint64) uint64 {
	return min(uint64(r.cfg.PieceLen), t.Ref.Len-at)
}

func (r *Receiver[K]) sendUnsent(t *transfer[K]) {
	for i, p := range t.pending {
		if p.unsent {
			t.pending[i] = pending{at: p.at, probes: r.probes}
			r.due = append(r.due, Due[K]{t.key, Request{Ref: t.Ref, At: p.at, Len: uint32(r.lengthAt(t, p.at))}})
		}
	}
}

func (r *Receiver[K]) probeIfDue(t *transfer[K], now time.Duration) {
	if len(t.pending) == 0 || now < t.probeAt {
		return
	}
	r.probes++
	t.Unanswered++
	t.resetTimer(now, min(2*t.wait, maxBackoff*r.cfg.Retry))
	r.due = append(r.due, Due[K]{t.key, Request{Ref: t.Ref, Probe: r.probes}})
}

func (t *transfer[K]) resetTimer(now, wait time.Duration) { t.probeAt, t.wait = now+wait, wait }

// Take handles the holder's reply to a request for the value key, and keeps no reference to reply.Data. It returns the
// value if the outcome is [Complete].
func (r *Receiver[K]) Take(key K, reply Reply, now time.Duration) (Value, Outcome) {
	t := r.find(key)
	if t == nil || reply.Ref != t.Ref {
		return Value{}, Incomplete
	}
	if reply.Probe != 0 {
		t.markLost(reply.Probe)
		return Value{}, Incomplete
	}
	i := slices.IndexFunc(t.pending, func(p pending) bool { return p.at == reply.At })
	if i < 0 || uint64(len(reply.Data)) != r.lengthAt(t, reply.At) {
		return Value{}, Incomplete
	}
	t.store(i, reply.Data, now)
	t.resetTimer(now, r.cfg.Retry)
	if t.Received < t.Ref.Len {
		return Value{}, Incomplete
	}
	r.Drop(key)
	if t.summed != t.Ref {
		return Value{}, Mismatch
	}
	return Value{t.Ref, t.data}, Complete
}

// markLost handles the answer to a probe. The pieces that were requested before that probe would have arrived first.
func (t *transfer[K]) markLost(probe uint64) {
	t.Unanswered = 0
	for i := range t.pending {
		if t.pending[i].probes < probe {
			t.pending[i].unsent = true
		}
	}
}

// store copies pending piece i into the buffer, and extends the checksum up to the first missing piece.
func (t *transfer[K]) store(i int, data []byte, now time.Duration) {
	copy(t.data[t.pending[i].at:], data)
	t.pending = slices.Delete(t.pending, i, i+1)
	t.Received += uint64(len(data))
	t.Moved = now
	t.Unanswered = 0
	end := t.next
	if len(t.pending) > 0 {
		end = t.pending[0].at
	}
	t.summed = t.summed.extend(t.data[t.summed.Len:end])
}

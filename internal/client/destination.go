package client

import (
	"cmp"
	"slices"
	"sync"
	"unsafe"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/base/role"
	"tributary/layout"
	"tributary/optim"
)

// destinations lets connections receive parameters directly into the session's version buffers, which saves a copy. At
// most one connection writes a chunk at a time. None does after the session has accepted the chunk, because the
// application may then read it.
type destinations struct {
	mu         sync.Mutex
	job        string
	submission uint64
	layout     *layout.Layout
	async      bool
	landings   []*landing // one per version buffer of the session
	left       []*landing // landings that were replaced while a connection was still writing to them
	reading    int        // unreleased messages in all landings
	closed     func()     // set by close; called when reading reaches 0
}

// landing is the memory that receives one version of the parameters.
type landing struct {
	data  packed.Vector
	shows []bool // per chunk: whether it maps a server's read-only memory; only the session uses it

	// Guarded by mu of destinations.
	timeline, version uint64
	chunks            []progress
	decoded           map[int]*byte // by chunk that is being received: the start of the bfloat16 payload that it was decoded from
	reading           int           // unreleased messages whose payload is in data, and pins
}

type progress uint8

const (
	missing   progress = iota
	receiving          // a connection is writing the chunk, or the session has not handled it yet
	accepted
)

// Destination implements [comm.Destination]. It returns the memory into which to receive a message's n-byte payload, or
// nil. It is the only Session method that may be called from any goroutine.
func (s *Session) Destination(h *wire.Header, n int) (dst []byte, done func()) {
	return s.pulls.dest.find(h, n)
}

func (d *destinations) find(h *wire.Header, n int) (dst []byte, done func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	x, place := d.reserveLocked(h, wire.F32, n)
	if x == nil {
		return nil, nil
	}
	return place, func() { d.done(x, int(h.Chunk)) }
}

// decode writes bfloat16 parameters to their version's memory, if that is free for them, and returns the message to
// handle in place of m. Each connection calls it on its own goroutine, so the session does not touch these values.
func (d *destinations) decode(m *wire.Message) *wire.Message {
	if !m.Kind.HasParams() || m.Encoding != wire.BF16 || m.Tag != nil || !m.Sound() {
		return m
	}
	d.mu.Lock()
	x, _ := d.reserveLocked(&m.Header, wire.BF16, len(m.Tail))
	d.mu.Unlock()
	if x == nil {
		return m
	}
	writeChunk(x.data, d.layout.Chunk(int(m.Chunk)), wire.BF16, m.Tail)
	d.mu.Lock()
	x.decoded[int(m.Chunk)] = unsafe.SliceData(m.Tail)
	d.mu.Unlock()
	decoded := wire.NewMessage(m.Header, m.Tail, func() {
		d.done(x, int(m.Chunk))
		m.Release()
	})
	decoded.Vouch()
	return decoded
}

// reserveLocked gives the caller the chunk of a landing for a message with n bytes of parameters in encoding e. It
// returns nil for any other message, and if the chunk is not free. Otherwise the caller must call done.
func (d *destinations) reserveLocked(h *wire.Header, e wire.Encoding, n int) (*landing, []byte) {
	if !h.Kind.HasParams() || h.Point != optim.Train || h.Role == role.Residual || h.Encoding != e ||
		h.Job != d.job || h.OtherSubmission(d.submission) || d.closed != nil || d.layout == nil || int(h.Chunk) >= d.layout.Chunks() {
		return nil, nil
	}
	x, version, r := d.landings[0], h.Seq, d.layout.Chunk(int(h.Chunk))
	if !d.async {
		x, version = d.landings[h.Step%uint64(len(d.landings))], h.Step
	}
	if x.timeline != h.Timeline || x.version != version || x.chunks[h.Chunk] != missing || n != e.Bytes(r.Len(), nil) {
		return nil, nil
	}
	place, _ := x.data.Place(r)
	if len(place) < n { // The session has to round some of the values for a packed version.
		return nil, nil
	}
	x.chunks[h.Chunk] = receiving
	x.reading++
	d.reading++
	return x, place
}

// writeChunk copies the parameters r from a payload in encoding e to x.
func writeChunk(x packed.Vector, r layout.Range, e wire.Encoding, payload []byte) {
	switch place, _ := x.Place(r); {
	case !x.IsPacked():
		e.Decode(x.Float32s()[r.Lo:r.Hi], payload, r.Len(), 0)
	case e == wire.F32:
		x.Write(r.Lo, wire.ViewFloat32s(payload))
	default: // Only narrow chunks travel as bfloat16.
		copy(place, payload)
	}
}

// done records that the message received into a chunk of x was released. If the session did not accept the chunk,
// another message may be received there.
func (d *destinations) done(x *landing, chunk int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	x.reading--
	d.reading--
	delete(x.decoded, chunk)
	if x.chunks[chunk] == receiving {
		x.chunks[chunk] = missing
	}
	if d.closed != nil && d.reading == 0 {
		d.closed()
	}
}

// open prepares landing i to receive the given version in format f, and returns it. If the landing has another format,
// or a connection is still writing an obsolete version to it, open replaces it with another one.
func (d *destinations) open(i int, timeline, version uint64, f *packed.Format, alloc func() packed.Vector) *landing {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.landings[i]
	fits := func(x *landing) bool { return x.reading == 0 && x.data.Format() == f }
	if !fits(x) {
		d.left = append(d.left, x)
		if free := slices.IndexFunc(d.left, fits); free >= 0 {
			x = d.left[free]
			d.left = slices.Delete(d.left, free, free+1)
		} else {
			x = newLanding(alloc(), d.layout.Chunks())
		}
		d.landings[i] = x
	}
	x.timeline, x.version = timeline, version
	for ci, shows := range x.shows {
		x.chunks[ci] = missing
		if shows {
			x.chunks[ci] = accepted
		}
	}
	return x
}

// pin adds n users of x outside of the ring of versions. While it has any, open puts other memory in its place.
func (d *destinations) pin(x *landing, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	x.reading += n
}

func newLanding(data packed.Vector, chunks int) *landing {
	return &landing{data: data, shows: make([]bool, chunks), chunks: make([]progress, chunks), decoded: map[int]*byte{}}
}

// accept stops connections from writing a chunk of x. here reports whether payload was received or decoded into the
// chunk. ok is false if a connection is currently writing another copy there.
func (d *destinations) accept(x *landing, chunk int, payload []byte) (here, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	place, _ := x.data.Place(d.layout.Chunk(chunk))
	source := cmp.Or(x.decoded[chunk], unsafe.SliceData(place))
	here = len(payload) > 0 && unsafe.SliceData(payload) == source
	if x.chunks[chunk] == receiving && !here {
		return false, false
	}
	x.chunks[chunk] = accepted
	return here, true
}

// close rejects further receives, and calls free once those in progress have finished.
func (d *destinations) close(free func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = sync.OnceFunc(free)
	if d.reading == 0 {
		d.closed()
	}
}

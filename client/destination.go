package client

import (
	"slices"
	"sync"
	"unsafe"

	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
	"tributary/role"
)

// destinations let connections receive parameters right where the session wants them, in place
// of copying them there. A chunk is written by one connection at a time, and by none once the
// session has accepted it: the application may read it then.
type destinations struct {
	mu         sync.Mutex
	job        string
	submission uint64
	layout     *layout.Layout
	async      bool
	sites      []*site // of the session's versions
	left       []*site // that were wanted for another version while something was being received there
	reading    int     // messages in all of them
	closed     func()  // to be called when there are none; nil: not closed
}

// site is the memory of one version.
type site struct {
	data  []float32
	shows []bool // per chunk: it is memory of a server, which cannot be written; the session's own

	// Guarded by mu of destinations.
	timeline, version uint64
	chunks            []progress
	reading           int // messages that lie here
}

type progress uint8

const (
	missing   progress = iota
	receiving          // a connection writes there, or the session has not looked at it yet
	accepted
)

// Destination implements [comm.Destination]: it says where to receive the n bytes of a message's
// tail, and is the one method of a session that may be called from any goroutine.
func (s *Session) Destination(h *wire.Header, n int) (dst []byte, done func()) {
	return s.dest.find(h, n)
}

func (d *destinations) find(h *wire.Header, n int) (dst []byte, done func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.Kind != wire.Params || h.Point != optim.Train || h.Role == role.Residual || h.Encoding != wire.F32 ||
		h.Job != d.job || h.OtherSubmission(d.submission) || d.closed != nil || d.layout == nil || int(h.Chunk) >= d.layout.Chunks() {
		return nil, nil
	}
	x, version, r := d.sites[0], h.Seq, d.layout.Chunk(int(h.Chunk))
	if !d.async {
		x, version = d.sites[h.Step%uint64(len(d.sites))], h.Step
	}
	if x.timeline != h.Timeline || x.version != version || x.chunks[h.Chunk] != missing || n != 4*r.Len() {
		return nil, nil
	}
	x.chunks[h.Chunk] = receiving
	x.reading++
	d.reading++
	return wire.Bytes32(x.data[r.Lo:r.Hi]), func() { d.done(x, int(h.Chunk)) }
}

// done learns that a message which lies in x is needed no more. If the session did not accept
// it, the next copy may come there.
func (d *destinations) done(x *site, chunk int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	x.reading--
	d.reading--
	if x.chunks[chunk] == receiving {
		x.chunks[chunk] = missing
	}
	if d.closed != nil && d.reading == 0 {
		d.closed()
	}
}

// open makes site i that of a version, and returns it: another one if something is still being
// received there, which nobody wants any more.
func (d *destinations) open(i int, timeline, version uint64, alloc func() []float32) *site {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.sites[i]
	if x.reading > 0 {
		d.left = append(d.left, x)
		if free := slices.IndexFunc(d.left, func(x *site) bool { return x.reading == 0 }); free >= 0 {
			x = d.left[free]
			d.left = slices.Delete(d.left, free, free+1)
		} else {
			x = newSite(alloc(), d.layout.Chunks())
		}
		d.sites[i] = x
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

func newSite(data []float32, chunks int) *site {
	return &site{data: data, shows: make([]bool, chunks), chunks: make([]progress, chunks)}
}

// accept keeps connections from writing a chunk of x from now on. here reports whether tail is
// the chunk itself; ok is false if a connection is writing there.
func (d *destinations) accept(x *site, chunk int, tail []byte) (here, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	here = len(tail) > 0 && unsafe.SliceData(tail) == (*byte)(unsafe.Pointer(&x.data[d.layout.Chunk(chunk).Lo]))
	if x.chunks[chunk] == receiving && !here {
		return false, false
	}
	x.chunks[chunk] = accepted
	return here, true
}

// close has free called once nothing is being received any more.
func (d *destinations) close(free func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = sync.OnceFunc(free)
	if d.reading == 0 {
		d.closed()
	}
}

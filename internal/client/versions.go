package client

import (
	"math"
	"sync/atomic"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/optim"
)

// version is one set of parameters being received or complete.
type version struct {
	v        uint64
	used     bool
	*landing // the memory that holds it
	download
	questioned bool              // see askIfMissed
	lent       bool              // the application is reading data
	readers    int               // the seats of a shared worker that are reading data
	tags       []*atomic.Uint64  // version tags of the server memory that data maps
	previews   map[int]previewID // by chunk: the preview that data holds
}

// isComplete reports whether all chunks of a version have arrived.
func (v *version) isComplete() bool { return v.used && v.left == 0 }

// lend keeps the version's memory unchanged while the application reads it.
func (v *version) lend() { v.lent = true }

// addReaders lends the version to n more seats.
func (v *version) addReaders(n int) { v.readers += n }

// isLent reports whether an application may be reading the version.
func (v *version) isLent() bool { return v.lent || v.readers > 0 }

// handleParams validates one received chunk of parameters and stores it in the buffer of its version.
func (s *Session) handleParams(m *wire.Message) {
	ci := int(m.Chunk)
	if !s.pulls.validChunk(m) {
		return
	}
	r := s.plan.Layout.Chunk(ci)
	switch {
	case m.Role == role.Residual:
		s.encoder.storeResidualChunk(m, ci, r)
		return
	case m.Point != optim.Train:
		s.pulls.storeEvalChunk(m, ci, r)
		return
	}
	s.pushes.markIncluded(m, ci)
	s.noteIfComplete(s.pulls.storeChunk(m, ci))
}

// noteIfComplete ends the wait for version v, which may be nil, if its last chunk has arrived.
func (s *Session) noteIfComplete(v *version) {
	if v != nil && v.left == 0 {
		s.joining.setWaitText("")
		s.pushes.probeUncounted(v.v)
	}
}

// storeChunk stores chunk ci. It returns the chunk's version, or nil if it drops the chunk.
func (p *pulls) storeChunk(m *wire.Message, ci int) *version {
	v := p.buffer(m)
	if v != nil && p.isTooRound(m) {
		v.lost(ci)
		return nil
	}
	if v == nil || v.got[ci] || !p.fill(v, m) {
		return nil
	}
	p.countChunk(v, ci)
	return v
}

// fill puts the values of m into the memory of v. If it returns false, m counts as lost.
func (p *pulls) fill(v *version, m *wire.Message) bool {
	ci := int(m.Chunk)
	r := p.plan.Layout.Chunk(ci)
	here, ok := p.dest.accept(v.landing, ci, m.Tail)
	if !ok {
		return false // Another copy is being received.
	}
	delete(v.previews, ci)
	if !here {
		v.shows[ci] = false
		if m.Encoding == wire.F32 && !v.data.IsPacked() && p.plan.Lag == 0 { // late work can outlive the server's version, and needs a copy
			v.shows[ci] = p.cfg.Place(v.data.Float32s()[r.Lo:r.Hi], m.Tail)
		} else {
			writeChunk(v.data, r, m.Encoding, m.Tail)
		}
	}
	if !p.checkTag(v, m, v.shows[ci]) {
		return false
	}
	if m.Kind.HasParams() { // Otherwise the values are the worker's own.
		p.stats.BytesIn += uint64(len(m.Tail))
	}
	return true
}

// countChunk records that chunk ci of v has its real values.
func (p *pulls) countChunk(v *version, ci int) {
	v.have(ci, p.now, p.retryDelay())
	p.partial = v.left > 0
	if v.left == 0 {
		p.measurePace()
	}
}

// owns reports whether chunk ci belongs to a shard.
func (c *core) owns(shard uint32, ci int) bool {
	return c.ranges[shard].Lo <= ci && ci < c.ranges[shard].Hi
}

// validChunk reports whether m carries a whole and undamaged chunk of its sender.
func (p *pulls) validChunk(m *wire.Message) bool {
	ci := int(m.Chunk)
	return p.owns(m.Shard, ci) && int(m.Count) == p.plan.Layout.Chunk(ci).Len() && p.validEncoding(m) && m.Sound()
}

// validEncoding reports whether the parameter chunk m has the encoding and length that the job prescribes.
func (p *pulls) validEncoding(m *wire.Message) bool {
	e := p.plan.PullEncodingOf(int(m.Chunk))
	if m.Point != optim.Train || m.Role == role.Residual || p.unrounded && m.Encoding == wire.F32 {
		e = wire.F32
	}
	return m.Encoding == e && len(m.Tail) == e.Bytes(int(m.Count), nil)
}

// measurePace updates the estimate of the step duration when a version is complete. The estimate rises at once and falls
// slowly.
func (p *pulls) measurePace() {
	if p.wholeAt != 0 {
		took := p.now - p.wholeAt
		p.pace = max(took, p.pace-(p.pace-took)/8)
	}
	p.wholeAt = max(p.now, 1)
}

// handleSent handles a shard's reply that it had already sent a probed chunk. If the chunk has not arrived, it was
// lost, and it is pulled again with any other missing chunks.
func (s *Session) handleSent(m *wire.Message) {
	ci := int(m.Chunk)
	if !s.owns(m.Shard, ci) {
		return
	}
	if m.Point == optim.Train {
		s.pushes.markIncluded(m, ci)
	}
	s.pulls.markLost(m, ci)
}

// markLost schedules chunk ci of the download that the reply m names to be pulled again, unless it has arrived.
func (p *pulls) markLost(m *wire.Message, ci int) {
	if e := &p.eval; m.Point != optim.Train {
		if e.used && e.left > 0 && (m.Step == e.v || e.v == math.MaxUint64) {
			e.lost(ci)
		}
		return
	}
	v := &p.vers[0]
	if !p.async() {
		v = &p.vers[m.Step%uint64(len(p.vers))]
	}
	if v.used && (p.async() && v.v == m.Seq || !p.async() && v.v == m.Step) && !p.handleIfMissed(m, v) && !v.got[ci] {
		v.lost(ci)
		p.probeRestOfServer(v, m)
	}
}

// buffer returns the version buffer in which to store m's chunk, or nil if the session does not need the chunk.
func (p *pulls) buffer(m *wire.Message) *version {
	if p.async() {
		v := &p.vers[0]
		if v.isLent() || !v.used || m.Seq != v.v {
			return nil
		}
		return v
	}
	v := &p.vers[m.Step%uint64(len(p.vers))]
	switch {
	case v.used && v.v == m.Step:
		if v.isLent() && v.left > 0 {
			return nil
		}
		return v
	case v.isLent() || v.used && (v.v > m.Step || p.wanted(v.v)):
		return nil
	case p.plan.HasRegisteredClients(): // A client gets no broadcasts, so m is a reply to [Worker.Fetch] or is outdated.
		return nil
	}
	p.assign(v, m.Step, false)
	return v
}

func (p *pulls) assign(v *version, n uint64, pulling bool) {
	i := 0
	if !p.async() {
		i = int(n % uint64(len(p.vers)))
	}
	v.landing = p.dest.open(i, p.led.Timeline, n, p.format, p.allocate)
	v.v = n
	v.used = true
	v.questioned = false
	v.tags = v.tags[:0]
	clear(v.previews)
	v.start(p.plan.Layout.Chunks(), p.now, p.retryDelay())
	v.broadcast = !pulling
}

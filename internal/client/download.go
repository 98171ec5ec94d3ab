package client

import (
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
	"tributary/layout"
)

// download tracks the chunks of one model-sized vector that is being fetched from the shards: a version of the
// parameters, the evaluation parameters, a residual or a model read without joining. It decides which chunks to request
// and which to probe for.
type download struct {
	got   []bool // per chunk: it has arrived
	asked []bool // per chunk: it was requested and has not arrived
	left  int    // number of missing chunks
	// broadcast is true while chunks are expected to arrive without requests. A lost chunk clears it.
	broadcast bool
	since     time.Duration // time of the last arrival or probe
	wait      time.Duration // timeout, counted from since
	turn      int           // chunk offset at which the next probes begin
	probed    sample        // the servers that got the last probes
	// changed covers the chunks that have arrived or were lost since want last ran with the given window.
	changed layout.Range
	window  int
}

// start resets d so that all of the given number of chunks are missing, with a timeout of wait.
func (d *download) start(chunks int, now, wait time.Duration) {
	if len(d.got) != chunks {
		d.got, d.asked = make([]bool, chunks), make([]bool, chunks)
	}
	clear(d.got)
	clear(d.asked)
	d.left, d.broadcast, d.since, d.wait = chunks, false, now, wait
	d.changed = layout.Range{Hi: chunks}
	d.probed = nil
}

// want calls ask for missing chunks that are not yet requested, lowest first, keeping at most window requests
// outstanding per shard.
func (d *download) want(shards []layout.Range, window int, ask func(shard, chunk int)) {
	if d.left == 0 || d.broadcast {
		return
	}
	if window != d.window {
		d.window = window
		d.changed = layout.Range{Hi: len(d.got)}
	}
	changed := d.changed
	d.changed = layout.Range{Lo: len(d.got)}
	if changed.Lo >= changed.Hi {
		return
	}
	for k := shardOf(shards, changed.Lo); k < len(shards) && shards[k].Lo < changed.Hi; k++ {
		r, out := shards[k], 0
		for ci := r.Lo; ci < r.Hi && out < window; ci++ {
			if d.got[ci] {
				continue
			}
			out++
			if !d.asked[ci] {
				d.asked[ci] = true
				ask(k, ci)
			}
		}
	}
}

func (d *download) noteChange(chunk int) {
	d.changed = layout.Range{Lo: min(d.changed.Lo, chunk), Hi: max(d.changed.Hi, chunk+1)}
}

// have records that a chunk arrived, and restarts the timeout with duration wait.
func (d *download) have(chunk int, now, wait time.Duration) {
	d.got[chunk], d.asked[chunk] = true, false
	d.left--
	d.noteChange(chunk)
	d.since, d.wait = now, wait
}

// lost records that a chunk was sent but did not arrive. It will be requested again, as will any other chunks that were
// expected by broadcast.
func (d *download) lost(chunk int) {
	if !d.got[chunk] {
		d.asked[chunk], d.broadcast = false, false
		d.noteChange(chunk)
	}
}

// requestAgain treats the given chunks as lost, and restarts the timeout with duration wait.
func (d *download) requestAgain(chunks layout.Range, now, wait time.Duration) {
	for ci := chunks.Lo; ci < chunks.Hi; ci++ {
		d.lost(ci)
	}
	d.since, d.wait = now, wait
}

const (
	// askAbout is the maximum number of chunks per shard that are probed at once.
	askAbout = 8
	// maxBackoff is the longest retry delay, as a multiple of the shortest.
	maxBackoff = 16
)

// overdue calls ask to probe missing chunks if the timeout has expired, and reports whether it had. The timeout then
// doubles, up to longest, and each call starts at different chunks. A reply travels the same connection as the chunk,
// so a chunk that is still missing when the reply arrives was lost.
func (d *download) overdue(shards []layout.Range, now, longest time.Duration, ask func(shard, chunk int, probe uint8)) bool {
	if d.left == 0 || now-d.since < d.wait {
		return false
	}
	probe := uint8(protocol.AskedFor)
	if d.broadcast && d.wait < longest { // after that, assume that broadcasts cannot reach this worker
		probe = protocol.Broadcast
	}
	d.since, d.wait = now, min(2*d.wait, longest)
	for k, r := range shards {
		d.eachAwaited(r, func(chunk int) { ask(k, chunk, probe) })
	}
	d.turn += askAbout
	return true
}

// eachAwaited calls f for up to askAbout of the given chunks that should be on their way.
func (d *download) eachAwaited(chunks layout.Range, f func(chunk int)) {
	for i, n := 0, 0; i < chunks.Len() && n < askAbout; i++ {
		if ci := chunks.Lo + (i+d.turn)%chunks.Len(); !d.got[ci] && (d.broadcast || d.asked[ci]) {
			n++
			f(ci)
		}
	}
}

// noteProbes records which servers have just been probed.
func (d *download) noteProbes(servers sample) { d.probed = servers }

// pullHeader returns the Pull header that requests the chunks of v.
func (p *pulls) pullHeader(v *version) wire.Header {
	h := p.header(wire.Pull)
	h.Step = v.v
	wire.Float32Request{Wanted: p.unrounded}.Put(&h)
	if p.async() {
		h.Step, h.Seq = math.MaxUint64, v.v
	}
	return h
}

// downloads yields each download that the session is waiting for, with the Pull header that requests its chunks.
func (s *Session) downloads(yield func(*download, wire.Header) bool) {
	pull := s.header(wire.Pull)
	for i := range s.pulls.vers {
		if v := &s.pulls.vers[i]; v.used && v.left > 0 {
			if !yield(&v.download, s.pulls.pullHeader(v)) {
				return
			}
		}
	}
	if e := &s.pulls.eval; e.used && e.left > 0 && e.err == nil {
		h := pull
		h.Step, h.Point = e.v, e.point
		if !yield(&e.download, h) {
			return
		}
	}
	if !s.plan.Push.Feedback() {
		return
	}
	for _, r := range s.ranks.sorted() {
		if s.ranks.isDue(r) && !s.encoder.prepareResidual(r) {
			h, f := pull, s.encoder.feedback[r.rank]
			h.Rank, h.Role, h.Step = uint32(r.rank), role.Residual, f.next
			if !yield(&f.download, h) {
				return
			}
		}
	}
}

// pullChunks requests the missing chunks of all downloads, as far as the windows allow.
func (s *Session) pullChunks() {
	for d, h := range s.downloads {
		d.want(s.ranges, s.plan.Window, func(shard, chunk int) { s.pull(h, shard, chunk, 0) })
	}
}

// pull requests a chunk from a shard. If probe is not 0, it only asks whether the chunk was already sent.
func (c *core) pull(h wire.Header, shard, chunk int, probe uint8) {
	h.Chunk, h.Probe = uint32(chunk), probe
	c.stats.Pulls++
	c.toShard(shard, h, nil)
}

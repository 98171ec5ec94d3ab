package client

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/protocol"
)

// link finds out which of a learner's requests were lost or refused. A shard answers in order, so
// what was sent before an Echo and has no answer after it gets none. A slow link therefore never
// carries a tensor twice.
type link struct {
	s      *Session
	seq    uint64 // of the last Echo
	shards []echoes
	moved  time.Duration // when any last made progress
}

type echoes struct {
	expects  bool          // an answer was outstanding since the last probe
	answered uint64        // the newest Echo that came back
	at, wait time.Duration // when the shard last made progress or was probed, and how long it may take
}

// request is the number of the first Echo after a message; 0 if that was not sent.
type request uint64

func (k *link) restart() {
	k.shards = slices.Repeat([]echoes{{at: k.s.now, wait: k.s.cfg.Retry}}, len(k.s.ranges))
}

// shardOf is the shard of a chunk. The one behind the last is the journal.
func (k *link) shardOf(chunk int) int { return shardOf(k.s.ranges, chunk%k.s.plan.Layout.Chunks()) }

// underWay reports whether a request about a chunk may still be answered.
func (k *link) underWay(chunk int, r request) bool {
	e := &k.shards[k.shardOf(chunk)]
	open := uint64(r) > e.answered
	e.expects = e.expects || open
	return open
}

func (k *link) send(h wire.Header, tail []byte) request {
	k.s.toShard(k.shardOf(int(h.Chunk)), h, tail)
	k.shards[k.shardOf(int(h.Chunk))].expects = true
	return request(k.seq + 1)
}

func (k *link) progressed(shard uint32) {
	k.moved, k.shards[shard].at, k.shards[shard].wait = k.s.now, k.s.now, k.s.cfg.Retry
}

func (k *link) echoed(m *wire.Message) {
	if e := &k.shards[m.Shard]; m.Seq <= k.seq {
		e.answered = max(e.answered, m.Seq)
	}
}

// probe sends an Echo to the shards whose answers are overdue.
func (k *link) probe() {
	for shard := range k.shards {
		e := &k.shards[shard]
		if !e.expects {
			e.at = k.s.now
		} else if k.s.now-e.at >= e.wait {
			k.seq++
			e.at, e.wait = k.s.now, min(2*e.wait, patient*k.s.cfg.Retry)
			h := k.s.header(wire.Echo)
			h.Seq = k.seq
			k.s.toShard(shard, h, nil)
		}
		e.expects = false
	}
}

// uplink sends a learner's updates.
type uplink struct {
	*link
	uploads []*upload // until their rounds close
}

type upload struct {
	round, run, steps uint64
	weight, loss      float64
	actions           uint64 // that are recorded if it counts
	parts             []part // chunks, then the journal
	left              int    // that no shard is known to have
	began             time.Duration
	called            uint64 // rounds by then
}

type part struct {
	chunk int
	tail  []byte // never changed; nil once the shard has it
	sent  request

	source uint32 // see [wire.Header]
}

func (u *upload) share() float64 { return 1 - float64(u.left)/float64(len(u.parts)) }

func (k *uplink) busy() bool {
	return slices.ContainsFunc(k.uploads, func(u *upload) bool { return u.left > 0 })
}

const (
	// maxChunks bounds the chunks under way in each direction.
	maxChunks = 32
	// queueSeconds is for how long those in the uplink should keep it busy: requests and heartbeats
	// wait behind them, and they are wasted if their round closes.
	queueSeconds = 0.5
)

// advance fills the window. An upload takes so many seconds; 0: not known.
func (k *uplink) advance(seconds float64) {
	if len(k.uploads) == 0 {
		return
	}
	room := 2
	if seconds > 0 {
		room = max(room, int(min(maxChunks, float64(len(k.uploads[0].parts))*queueSeconds/seconds)))
	}
	for _, u := range k.uploads {
		for i := 0; i < len(u.parts) && room > 0; i++ {
			if p := &u.parts[i]; p.tail != nil {
				if room--; !k.underWay(p.chunk, p.sent) {
					k.push(u, p)
				}
			}
		}
	}
}

func (k *uplink) push(u *upload, p *part) {
	plan, h := k.s.plan, k.s.header(wire.Journal)
	h.Step, h.Pulled, h.Run, h.Chunk, h.CRC = u.round, u.round/plan.Phases, u.run, uint32(p.chunk), wire.Checksum(p.tail)
	if p.chunk < plan.Layout.Chunks() {
		h.Kind, h.Encoding, h.Count = wire.Push, plan.Push, uint32(plan.Layout.Chunk(p.chunk).Len())
		h.Examples, h.Loss, h.LocalSteps, h.Source = u.weight, u.loss, u.steps, p.source
	}
	if p.sent != 0 {
		k.s.stats.Repushed++
	}
	p.sent = k.send(h, p.tail)
}

// kept takes a shard's acknowledgement, and returns the upload that it completes, if any.
func (k *uplink) kept(m *wire.Message) *upload {
	for _, u := range k.uploads {
		i := slices.IndexFunc(u.parts, func(p part) bool { return p.chunk == int(m.Chunk) && p.tail != nil })
		if u.round != m.Step || i < 0 {
			continue
		}
		k.progressed(m.Shard)
		if u.parts[i].tail, u.left = nil, u.left-1; u.left == 0 {
			return u
		}
	}
	return nil
}

// downlink keeps a learner's shared copy up to date. A fragment of it changes only when all of its
// chunks have reached one version. Versions are stored + 1 here, so that 0 is none.
type downlink struct {
	*link
	shared, scratch []float32
	fragments       []uint64 // versions in shared
	chunks          []incoming
	turn            int // the fragment that is fetched first

	began time.Duration // the timeline
	taken int           // chunks since then
}

// incoming is what has come for a chunk, and is not yet in the shared copy.
type incoming struct {
	version     uint64
	values      []byte
	differences [][]byte // after those
	asked       request
}

func (k *downlink) restart() {
	k.fragments, k.chunks = make([]uint64, k.s.plan.Phases), make([]incoming, k.s.plan.Layout.Chunks())
	k.began, k.taken = k.s.now, 0
}

func (k *downlink) version(q int) (v uint64, ok bool) { return k.fragments[q] - 1, k.fragments[q] > 0 }

func (k *downlink) lacks(q int) bool { return k.fragments[q] <= k.s.plan.VersionAt(q, k.s.led.Next) }

func (k *downlink) behind() bool {
	for q := range k.fragments {
		if k.lacks(q) {
			return true
		}
	}
	return false
}

// span are the lowest and highest version among the chunks of a fragment.
func (k *downlink) span(q int) (lo, hi uint64) {
	lo = k.chunks[q].version
	for c := range k.s.plan.ChunksOf(q) {
		lo, hi = min(lo, k.chunks[c].version), max(hi, k.chunks[c].version)
	}
	return lo, hi
}

// modelWindow is how many chunks of a whole model to ask for at a time, if so many have come so far: those
// of about a second. Behind a long queue the broker's pings are late, and the connection counts as lost.
func modelWindow(got int, in time.Duration, most int) int {
	return int(min(float64(most), 1+float64(got)/max(in.Seconds(), 1e-3)))
}

// advance asks for the chunks that are behind the decisions, or behind others of their fragment.
func (k *downlink) advance() {
	room := maxChunks
	if slices.Contains(k.fragments, 0) {
		room = modelWindow(k.taken, k.s.now-k.began, room)
	}
	for i := range k.fragments {
		q := (k.turn + i) % len(k.fragments)
		if !k.lacks(q) {
			continue
		}
		lo, hi := k.span(q)
		for c := range k.s.plan.ChunksOf(q) {
			if x := &k.chunks[c]; room > 0 && (x.version < hi || lo == hi) {
				if room--; !k.underWay(c, x.asked) {
					h := k.s.header(wire.AskCommit)
					h.Chunk, h.Step = uint32(c), x.version
					x.asked = k.send(h, nil)
					k.s.stats.Pulls++
				}
			}
		}
	}
}

// take takes a Commit.
func (k *downlink) take(m *wire.Message) {
	p, c := k.s.plan, int(m.Chunk)
	if c >= len(k.chunks) || !m.Sound() {
		return
	}
	if bad, err := protocol.CheckPush(p.Layout, c, m.Encoding, m.Tail); bad >= 0 || err != nil {
		return
	}
	k.s.stats.BytesIn += uint64(len(m.Tail))
	x := &k.chunks[c]
	switch {
	case m.Encoding == wire.F32 && m.Step >= x.version:
		x.values, x.differences = slices.Clone(m.Tail), nil
	case m.Encoding == p.Pull && m.Step == x.version && x.version > 0:
		x.differences = append(x.differences, slices.Clone(m.Tail))
	default:
		return
	}
	x.version, x.asked, k.taken = m.Step+1, 0, k.taken+1
	k.progressed(m.Shard)
	if lo, hi := k.span(c % len(k.fragments)); lo == hi {
		k.complete(c%len(k.fragments), hi)
	}
}

func (k *downlink) complete(q int, version uint64) {
	for c, r := range k.s.plan.ChunksOf(q) {
		x := &k.chunks[c]
		if x.values != nil {
			wire.CopyFloat32s(k.shared[r.Lo:r.Hi], x.values)
		}
		for _, tail := range x.differences {
			k.s.plan.AddCommit(c, tail, k.shared[r.Lo:r.Hi], k.scratch)
		}
		x.values, x.differences = nil, nil
	}
	k.fragments[q], k.turn = version, q+1
}

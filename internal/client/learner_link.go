package client

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// link detects which of a learner's requests were lost or rejected. A shard replies in order, so a request that is
// unanswered when a later Echo returns will never be answered. A slow link therefore never carries a tensor twice.
type link struct {
	s      *core
	seq    uint64 // sequence number of the last Echo sent
	shards []echoes
	moved  time.Duration // when any shard last made progress
}

type echoes struct {
	expects  bool          // a reply has been outstanding since the last probe
	answered uint64        // the newest Echo that came back
	at, wait time.Duration // when the shard last made progress or was probed, and the timeout from then
}

// request identifies a sent message by the sequence number of the first Echo after it. 0 means not sent.
type request uint64

func (k *link) restart() {
	k.shards = slices.Repeat([]echoes{{at: k.s.now, wait: k.s.cfg.Retry}}, len(k.s.ranges))
}

// shardOf returns the shard that owns chunk. The index after the last chunk denotes the journal, which goes to shard 0.
func (k *link) shardOf(chunk int) int { return shardOf(k.s.ranges, chunk%k.s.plan.Layout.Chunks()) }

// underWay reports whether request r for a chunk may still be answered. If so, it marks the shard for probing.
func (k *link) underWay(chunk int, r request) bool {
	e := &k.shards[k.shardOf(chunk)]
	open := uint64(r) > e.answered
	e.expects = e.expects || open
	return open
}

func (k *link) send(h wire.Header, payload []byte) request {
	k.s.toShard(k.shardOf(int(h.Chunk)), h, payload)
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
			e.at, e.wait = k.s.now, min(2*e.wait, maxBackoff*k.s.cfg.Retry)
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
	uploads []*upload // kept until their rounds commit
}

type upload struct {
	round, run, steps uint64
	weight, loss      float64
	actions           uint64 // number of journal actions that are recorded if the update counts
	parts             []part // chunks, then the journal
	left              int    // number of unacknowledged parts
	began             time.Duration
	called            uint64 // number of rounds that were due when the upload began
}

type part struct {
	chunk   int
	payload []byte // never changed; nil once the shard has it
	sent    request

	source uint32 // see [wire.Header]
}

func (u *upload) share() float64 { return 1 - float64(u.left)/float64(len(u.parts)) }

func (k *uplink) busy() bool {
	return slices.ContainsFunc(k.uploads, func(u *upload) bool { return u.left > 0 })
}

const (
	// maxChunks limits the number of chunks in flight in each direction.
	maxChunks = 32
	// queueSeconds is the target transfer time of the chunks in flight on the uplink. It is short, because requests and
	// heartbeats queue behind them, and they are wasted if their round commits first.
	queueSeconds = 0.5
)

// advance sends unsent or lost parts of uploads until the window is full. seconds is the estimated duration of one
// upload, or 0 if unknown.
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
			if p := &u.parts[i]; p.payload != nil {
				if room--; !k.underWay(p.chunk, p.sent) {
					k.push(u, p)
				}
			}
		}
	}
}

func (k *uplink) push(u *upload, p *part) {
	plan, h := k.s.plan, k.s.header(wire.Journal)
	h.Step, h.Pulled, h.Run, h.Chunk, h.CRC = u.round, u.round/plan.Phases, u.run, uint32(p.chunk), wire.Checksum(p.payload)
	if p.chunk < plan.Layout.Chunks() {
		h.Kind, h.Encoding, h.Count = wire.Push, plan.Push, uint32(plan.Layout.Chunk(p.chunk).Len())
		h.Examples, h.Loss, h.LocalSteps, h.Source = u.weight, u.loss, u.steps, p.source
	}
	if p.sent != 0 {
		k.s.stats.Repushed++
	}
	p.sent = k.send(h, p.payload)
}

// kept handles a shard's acknowledgement of a part, and returns the upload that it completes, or nil.
func (k *uplink) kept(m *wire.Message) *upload {
	for _, u := range k.uploads {
		i := slices.IndexFunc(u.parts, func(p part) bool { return p.chunk == int(m.Chunk) && p.payload != nil })
		if u.round != m.Step || i < 0 {
			continue
		}
		k.progressed(m.Shard)
		if u.parts[i].payload, u.left = nil, u.left-1; u.left == 0 {
			return u
		}
	}
	return nil
}

// downlink keeps a learner's copy of the global model up to date. A fragment of the copy changes only when all of its
// chunks have reached the same version. Versions are stored plus 1, so that 0 means none.
type downlink struct {
	*link
	shared, scratch []float32
	fragments       []uint64 // per fragment: its version in shared
	chunks          []incoming
	turn            int // the fragment that is fetched first

	began time.Duration // when the timeline began
	taken int           // number of chunks received since began
}

// incoming holds the data received for a chunk that is not yet applied to the copy of the global model.
type incoming struct {
	version     uint64
	values      []byte
	differences [][]byte // encoded deltas to add after values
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

// span returns the lowest and highest version among the chunks of fragment q.
func (k *downlink) span(q int) (lo, hi uint64) {
	lo = k.chunks[q].version
	for c := range k.s.plan.ChunksOf(q) {
		lo, hi = min(lo, k.chunks[c].version), max(hi, k.chunks[c].version)
	}
	return lo, hi
}

// modelWindow returns how many chunks to request at a time, given that got chunks arrived in the duration in: about one
// second's worth, up to most. A longer queue would delay the broker's pings until the connection counts as lost.
func modelWindow(got int, in time.Duration, most int) int {
	return int(min(float64(most), 1+float64(got)/max(in.Seconds(), 1e-3)))
}

// advance requests the chunks that are older than the last committed round or than other chunks of their fragment.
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

// take stores the chunk in a Commit message, and applies its fragment once all of the fragment's chunks have arrived.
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
		for _, payload := range x.differences {
			k.s.plan.AddCommit(c, payload, k.shared[r.Lo:r.Hi], k.scratch)
		}
		x.values, x.differences = nil, nil
	}
	k.fragments[q], k.turn = version, q+1
}

package replica

import (
	"slices"
	"sync"
	"time"

	"tributary/comm/wire"
	"tributary/shard"
)

// The stream is a sequence of numbered frames. Each transmission of a frame or of a probe also has a number, and the
// backup answers with the highest one that it has seen and with the frames that it holds. A frame that was transmitted
// earlier and is not held is lost. So the primary never repeats a gradient that is still on a slow link.

const (
	// reportStall is the delay before, and between, the primary's reports of a backup that acknowledges nothing.
	reportStall = 500 * time.Millisecond
	// longestTick is the most that one tick adds to a stall. The primary was busy or paused for the rest of the time.
	longestTick = 250 * time.Millisecond
)

// sender is the primary's end of the stream.
type sender struct {
	acked  uint64  // The backup has acknowledged the frames up to this number.
	frames []frame // the later frames
	sent   uint64  // number of the latest transmission
	tick   uint64  // number of the frame of the latest tick
	buffer int64   // the checkpoint buffer that the backup's memory allows

	ticked   time.Duration // time of the latest tick
	stalled  time.Duration // how long the primary has been waiting for an acknowledgement
	reported time.Duration // the value of stalled at the latest report
	probed   time.Duration // the value of stalled at the latest probe
}

// frame is a frame that the backup has not acknowledged.
type frame struct {
	bytes    []byte
	crc      uint32
	encoding wire.Encoding // of a piece; it lets the backup's connection scan the values for its shard
	sent     uint64        // number of its latest transmission
}

// replicate numbers an input, sends it to the backup and queues it.
func (r *Replica) replicate(in input) {
	s := &r.send
	in.n = s.acked + uint64(len(s.frames)) + 1
	m := in.msg
	if in.kind == message && r.aggregates {
		m.Withheld = r.sh.Withhold(m)
	}
	withheld := m != nil && m.Withheld != wire.NotWithheld
	if m != nil && !withheld {
		if in.vouched = m.Vouched(); len(m.Tail) > r.cfg.Inline {
			m = stable(m)
			in.msg, in.pieces = m, split(m, r.cfg.Piece)
		}
	}
	// The primary's shard gets what the backup will decode, so that encoding cannot make them differ.
	head := in.encode()
	in, err := decode(head, nil)
	if err != nil {
		if r.stats.Dropped++; m != nil {
			m.Release()
		}
		return
	}
	r.add(frame{bytes: head, crc: wire.Checksum(head)})
	if len(in.pieces) > 0 || withheld {
		m.Header, in.msg = in.msg.Header, m
		rest := m.Tail
		for _, p := range in.pieces {
			r.add(frame{bytes: rest[:p.len], crc: p.crc, encoding: m.Encoding})
			rest = rest[p.len:]
		}
	} else if m != nil {
		m.Release()
	}
	if in.vouched {
		in.msg.Vouch()
	}
	if in.kind == tick {
		s.tick = in.n
	}
	if in.kind == chunkAggregate {
		r.stats.Aggregates++
	}
	r.stats.Inputs++
	r.queue.push(in)
}

// copies holds the memory for payloads that were copied out of shared memory.
var copies = sync.Pool{New: func() any { return new([]byte) }}

// stable returns m if its payload cannot change. Otherwise it releases m and returns a copy, because a worker may
// overwrite a duplicate in shared memory at any time, and both shards must read the same bytes.
func stable(m *wire.Message) *wire.Message {
	if !m.Vouched() {
		return m
	}
	defer m.Release()
	b := copies.Get().(*[]byte)
	*b = append((*b)[:0], m.Tail...)
	return wire.NewMessage(m.Header, *b, func() { copies.Put(b) })
}

// split divides the payload of m into pieces of at most size bytes.
func split(m *wire.Message, size int) (pieces []piece) {
	if len(m.Tail) <= size {
		crc, _ := m.Screen() // The connection has usually computed it, and the shard needs it too.
		return []piece{{uint32(len(m.Tail)), crc}}
	}
	for b := range slices.Chunk(m.Tail, size) {
		pieces = append(pieces, piece{uint32(len(b)), wire.Checksum(b)})
	}
	return pieces
}

// add appends a frame to the stream and transmits it.
func (r *Replica) add(f frame) {
	r.send.frames = append(r.send.frames, f)
	r.stats.Bytes += uint64(len(f.bytes))
	r.transmit(len(r.send.frames) - 1)
}

// transmit sends the unacknowledged frame with index i. Only its first transmission lends the bytes, because the
// acknowledgement may overtake a later one, and the bytes are then reused.
func (r *Replica) transmit(i int) {
	s := &r.send
	f := &s.frames[i]
	s.sent++
	h := r.header(wire.Input)
	h.Seq, h.CRC, h.Encoding = s.acked+uint64(i)+1, f.crc, f.encoding
	wire.Attempt{Number: s.sent}.Put(&h)
	r.outs = append(r.outs, shard.Out{Kind: ToPeer, Worker: r.peer, H: h, Tail: f.bytes, Stays: f.sent == 0})
	f.sent = s.sent
}

// probeIfStalled asks the backup which frames it holds, if it owes an acknowledgement. The probes become rarer, because a
// frame on a slow link can take many ticks.
func (r *Replica) probeIfStalled() {
	s := &r.send
	if s.stalled == 0 || s.stalled-s.probed < min(s.probed/2, longestTick) {
		return
	}
	s.probed = s.stalled
	r.send.sent++
	h := r.header(wire.Input)
	h.Probe = 1
	wire.Attempt{Number: r.send.sent}.Put(&h)
	r.outs = append(r.outs, shard.Out{Kind: ToPeer, Worker: r.peer, H: h})
}

// acknowledged processes the backup's answer m, and sends the frames again that it shows to be lost.
func (r *Replica) acknowledged(m *wire.Message, now time.Duration) {
	s, got, seen := &r.send, wire.ReceiptOf(&m.Header), wire.AttemptOf(&m.Header).Number
	if got.Frames > s.acked+uint64(len(s.frames)) || seen > s.sent || !m.Sound() {
		r.stats.Damaged++
		return
	}
	if got.Frames < s.acked { // A later answer has overtaken this one.
		return
	}
	if n := got.Frames - s.acked; n > 0 {
		s.acked, s.frames, s.stalled, s.reported = got.Frames, slices.Delete(s.frames, 0, int(n)), 0, 0
		s.probed = 0
	}
	s.buffer = got.Buffer
	if r.unstarted != nil {
		r.sendSecret(m.Tail, now)
		return
	}
	for i := range s.frames {
		if held := got.Frames > 0 && i/8 < len(m.Tail) && m.Tail[i/8]&(1<<(i%8)) != 0; !held && s.frames[i].sent < seen {
			r.stats.Resent++
			r.transmit(i)
		}
	}
	r.readers.offered = wire.LocalReadersOf(&m.Header)
	r.disk.noteBackup(&m.Header)
	r.joinDisks(now)
}

// watch measures how long the backup has acknowledged nothing, and reports a stall to the coordinator, which removes
// the backup after ten seconds. The report does not come from the shard, which gets no input meanwhile.
func (r *Replica) watch(now time.Duration) {
	s := &r.send
	if len(s.frames) > 0 || r.unstarted != nil {
		s.stalled += min(now-s.ticked, longestTick)
	}
	if s.ticked = now; s.stalled-s.reported < reportStall {
		return
	}
	s.reported = s.stalled
	h := r.header(wire.Unacked)
	h.Worker, h.Seq, h.Nanos = "", s.acked, uint64(s.stalled)
	r.outs = append(r.outs, shard.Out{Kind: shard.ToCoord, H: h})
}

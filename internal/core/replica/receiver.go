package replica

import (
	"time"

	"tributary/comm/wire"
	"tributary/shard"
)

// receiver is the backup's end of the stream.
type receiver struct {
	accepted uint64                   // The frames up to this number are acknowledged.
	seen     uint64                   // highest number of a transmission that has arrived
	held     map[uint64]*wire.Message // later frames, which wait for a gap to close or for room in the backlog
	bytes    int                      // their size
	open     input                    // the input whose pieces are arriving, if open.pieces is not empty
	bitmap   []byte
}

// release drops the frames that belong to no acknowledged input.
func (c *receiver) release() {
	for _, m := range c.held {
		m.Release()
	}
	clear(c.held)
	c.bytes, c.open = 0, input{}
}

// receive processes a frame or a probe from the primary, and takes ownership of it.
func (r *Replica) receive(m *wire.Message, now time.Duration) {
	c := &r.recv
	c.seen = max(c.seen, wire.AttemptOf(&m.Header).Number)
	switch {
	case m.Probe != 0 || m.Seq <= c.accepted || c.held[m.Seq] != nil || !r.mayHold(m):
		m.Release()
	case !m.Sound():
		r.stats.Damaged++
		m.Release()
	default:
		c.held[m.Seq], c.bytes = m, c.bytes+len(m.Tail)
		if r.accept(now) && len(c.open.pieces) > 0 && c.accepted == c.open.n && len(c.held) == 0 {
			return // The answer to the input's payload will cover this frame.
		}
	}
	r.acknowledge()
}

// mayHold reports whether the backup has room for frame m. It has room for all that a primary sends within its limits.
func (r *Replica) mayHold(m *wire.Message) bool {
	ahead := m.Seq - r.recv.accepted
	return ahead == 1 || ahead <= 4*uint64(r.cfg.Inputs) && r.recv.bytes < 2*r.cfg.Bytes
}

// accept moves the held frames that are next in the stream to the backlog, while that has room. It reports whether it
// took any frame. It discards an invalid frame, which the primary then sends again.
func (r *Replica) accept(now time.Duration) (took bool) {
	for c := &r.recv; !r.Full() && c.held[c.accepted+1] != nil; took = true {
		m := c.held[c.accepted+1]
		delete(c.held, m.Seq)
		n := len(m.Tail)
		c.bytes -= n
		take := c.takeHead
		if len(c.open.pieces) > 0 {
			take = c.takePiece
		}
		if !take(m) {
			r.stats.Damaged++
			m.Release()
			return false
		}
		c.accepted++
		if r.stats.Bytes += uint64(n); len(c.open.pieces) == 0 {
			r.addToBacklog(c.open, now)
			c.open = input{}
		}
	}
	return took
}

// takeHead opens the input that frame m begins, and reports whether m is valid. If so, it takes ownership of m.
func (c *receiver) takeHead(m *wire.Message) bool {
	in, err := decode(m.Tail, m.Release)
	if err != nil || in.n != m.Seq {
		return false
	}
	if len(in.pieces) > 0 {
		in.msg = wire.NewMessage(in.msg.Header, nil, nil)
	}
	if c.open = in; in.msg == nil || len(in.pieces) > 0 {
		m.Release()
	}
	return true
}

// takePiece adds frame m to the payload of the open input, and reports whether m is the piece that the input announced.
// If so, it takes ownership of m.
func (c *receiver) takePiece(m *wire.Message) bool {
	in := &c.open
	if want := in.pieces[0]; len(m.Tail) != int(want.len) || m.CRC != want.crc || m.Encoding != in.msg.Encoding {
		return false
	}
	if in.pieces = in.pieces[1:]; in.last == in.n+1 { // The frame becomes the message, without a copy or a second scan.
		if m.Vouched() { // It has come from this process, and its values have not been scanned.
			m = wire.NewMessage(m.Header, m.Tail, m.Release)
		}
		m.Header, in.msg = in.msg.Header, m
		return true
	}
	in.msg.Tail = append(in.msg.Tail, m.Tail...)
	m.Release()
	return true
}

func (r *Replica) addToBacklog(in input, now time.Duration) {
	if in.vouched {
		in.msg.Vouch()
	}
	if in.n == 1 || in.time-now > r.offset { // After a promotion the shard's clock must not run backwards.
		r.offset = in.time - now
	}
	r.stats.Inputs++
	r.queue.push(in)
}

// acknowledge tells the primary which frames the backup has, and how its latest disk work has ended.
func (r *Replica) acknowledge() {
	c := &r.recv
	h := r.header(wire.Received)
	wire.Receipt{Frames: c.accepted, Buffer: r.ownBuffer()}.Put(&h)
	wire.Attempt{Number: c.seen}.Put(&h)
	r.disk.describe(&h)
	r.readers.offered.Put(&h)
	c.bitmap = c.bitmap[:0]
	if c.accepted > 0 {
		for n := range c.held {
			i := int(n - c.accepted - 1)
			for len(c.bitmap) <= i/8 {
				c.bitmap = append(c.bitmap, 0)
			}
			c.bitmap[i/8] |= 1 << (i % 8)
		}
	} else if r.private() {
		c.bitmap = append(c.bitmap, r.exchangeKey().PublicKey().Bytes()...)
	}
	h.CRC = wire.Checksum(c.bitmap)
	r.outs = append(r.outs, shard.Out{Kind: ToPeer, Worker: r.peer, H: h, Tail: c.bitmap})
}

package peers

import "tributary/layout"

// packing leaves the buffers out of a large message, because they stay with their node. Its ranges are the bytes of a
// message that travel, in ascending order.
type packing struct {
	ranges []layout.Range
	whole  int // bytes in a message
	packed int // bytes that travel
}

func (n *Network) packing() packing {
	p := packing{whole: 4 * n.MessageLen}
	lo := 0
	for vector := 0; vector < n.MessageLen; vector += n.params {
		for _, b := range n.Buffers() {
			p.add(lo, 4*(vector+b.Lo))
			lo = 4 * (vector + b.Hi)
		}
	}
	p.add(lo, p.whole)
	if p.packed == 0 { // An empty value cannot be offered.
		p.add(0, p.whole)
	}
	return p
}

// clearTrackerOfBuffers zeroes the parts of a state's tracker that do not travel. No parameter depends on them, but
// they would depend on which neighbours the same worker serves.
func (n *Network) clearTrackerOfBuffers(state []float32) {
	if n.MessageLen == n.params {
		return
	}
	for _, b := range n.Buffers() {
		clear(state[n.params+b.Lo : n.params+b.Hi])
	}
}

func (p *packing) add(lo, hi int) {
	if lo < hi {
		p.ranges = append(p.ranges, layout.Range{Lo: lo, Hi: hi})
		p.packed += hi - lo
	}
}

// leavesOut reports whether a packed message is shorter than the message.
func (p *packing) leavesOut() bool { return p.packed < p.whole }

// pack copies the bytes of message that travel to the start of buffer, and returns them.
func (p *packing) pack(buffer, message []byte) []byte {
	at := 0
	for _, r := range p.ranges {
		at += copy(buffer[at:], message[r.Lo:r.Hi])
	}
	return buffer[:at]
}

// unpack turns the packed bytes at the start of buffer into the message, in place. The buffers become 0.
func (p *packing) unpack(buffer []byte) {
	if !p.leavesOut() {
		return
	}
	end, next := p.packed, p.whole
	for i := len(p.ranges) - 1; i >= 0; i-- {
		r := p.ranges[i]
		copy(buffer[r.Lo:r.Hi], buffer[end-r.Len():end])
		clear(buffer[r.Hi:next])
		end, next = end-r.Len(), r.Lo
	}
	clear(buffer[:next])
}

// bufferPool reuses the memory of messages, which the garbage collector would free too late.
type bufferPool struct {
	size  int
	free  [][]byte
	taken int
}

func (p *bufferPool) take() []byte {
	p.taken++
	if len(p.free) == 0 {
		return make([]byte, p.size)
	}
	b := p.free[len(p.free)-1]
	p.free = p.free[:len(p.free)-1]
	return b
}

// give returns a buffer from take, or a slice of its start. It ignores nil.
func (p *bufferPool) give(b []byte) {
	if b != nil {
		p.taken--
		p.free = append(p.free, b[:p.size])
	}
}

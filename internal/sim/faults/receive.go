package faults

import (
	"time"

	"tributary/comm/wire"
)

// receive passes a message to handle. Like a real connection, it first reads parameters directly into the session's
// buffer, if the session offers one. That read takes a while, during which other messages may arrive, the job may be
// rolled back or the rank may move. The buffer holds garbage meanwhile, and for good if the connection is lost. A
// session that reads the buffer too early, or reuses it while the connection still writes, therefore gets results that
// differ from the run without faults.
func (x *worker) receive(m *wire.Message, handle func(*wire.Message)) {
	w := x.w
	if !m.Kind.HasParams() || m.Tag != nil || len(m.Tail) == 0 || w.detours.has(shardName(int(m.Shard)), x.name) || w.chance(0.1) { // Messages through the broker are not read in place.
		handle(m)
		return
	}
	dst, done := x.session.Destination(&m.Header, len(m.Tail))
	if dst == nil {
		handle(m)
		return
	}
	w.counts.InPlace++
	if w.quiet() {
		copy(dst, m.Tail)
		handle(wire.NewMessage(m.Header, dst, done))
		return
	}
	takes := w.between(0, 20*time.Millisecond)
	if w.bad(0.05) || w.plan.Seed&Stuck != 0 && w.bad(0.5) {
		takes *= 150
	}
	rubbish := func() {
		for i := range dst {
			dst[i] = 0x55
		}
	}
	rubbish()
	x.after(takes, rubbish)
	x.after(2*takes, func() {
		if w.bad(0.02) {
			w.counts.CutShort++
			done()
			return
		}
		copy(dst, m.Tail)
		if w.bad(0.02) {
			w.counts.Damaged++
			dst[w.intn(len(dst))] ^= 4
		}
		handle(wire.NewMessage(m.Header, dst, done))
	})
}

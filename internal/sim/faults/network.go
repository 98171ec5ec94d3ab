package faults

import (
	"strings"
	"time"

	"tributary/comm/wire"
)

// proc is one process of a server or a worker. Two processes with the same name may be alive at the same time. Both
// then receive the messages for that name, like two subscribers of a subject.
type proc struct {
	w          *world
	name       string
	up         bool
	skew       time.Duration // The process's clock reads skew + rate × simulated time.
	rate       float64
	paused     time.Duration // The process is paused until this time.
	sending    time.Duration // Until this time a send on a slow link blocks the process, but not its heartbeats.
	deaf, mute time.Duration // Its incoming (deaf) and outgoing (mute) messages are lost until these times.
	narrow     outage        // Its link drops large packets.
	late       []func()      // the events that arrived while it was paused
}

func (w *world) newProc(name string) proc {
	p := proc{w: w, name: name, up: true, rate: 1}
	if w.now < w.silentUntil {
		p.silence(w.silentUntil)
	}
	if w.plan.Faults.Skew {
		p.skew = time.Duration(w.intn(1e6)) * time.Millisecond
		p.rate = 0.95 + 0.1*w.draw()
	}
	return p
}

// clock returns the time on the process's own clock.
func (p *proc) clock() time.Duration { return p.skew + time.Duration(float64(p.w.now)*p.rate) }

// run calls f in the process: at once, or when the process's pause ends. It never calls f if the process has died.
func (p *proc) run(f func()) {
	switch {
	case !p.up:
	case p.w.now < max(p.paused, p.sending):
		p.late = append(p.late, f)
	default:
		defer p.w.charge(p.w.charge(p.name))
		f()
	}
}

// after is like world.after, for an action of the process itself.
func (p *proc) after(d time.Duration, f func()) { p.w.after(d, func() { p.run(f) }) }

func (p *proc) die() { p.up, p.late = false, nil }

// pause pauses the process for d. It handles the events of that period afterwards.
func (p *proc) pause(d time.Duration) {
	p.w.counts.Pauses++
	p.w.log(p.name, "stands still for", uint64(d))
	p.paused = p.w.now + d
	p.w.after(d, p.goOn)
}

func (p *proc) goOn() {
	if p.w.now < max(p.paused, p.sending) {
		return
	}
	late := p.late
	p.late = nil
	for _, f := range late {
		p.run(f)
	}
}

// takesTime blocks the process while it sends n bytes over a slow link.
func (p *proc) takesTime(n int) {
	if link := p.w.plan.Faults.Link; link > 0 && n > 0 && !p.w.quiet() {
		d := time.Second * time.Duration(n) / time.Duration(link)
		p.w.counts.SlowSends++
		p.sending = max(p.sending, p.w.now) + d
		p.w.after(p.sending-p.w.now, p.goOn)
	}
}

// cutOff partitions the process from all others, in one direction or both.
func (p *proc) cutOff(d time.Duration) {
	p.w.counts.Partitions++
	way := p.w.intn(4)
	p.w.log(p.name, "is cut off for", uint64(d), uint64(way))
	if way != 0 {
		p.deaf = p.w.now + d
	}
	if way != 1 {
		p.mute = p.w.now + d
	}
}

// send encodes a message for the named recipient, and then loses, delays or duplicates it as the seed determines. On
// arrival it calls deliver, which passes the message to the processes that are listening. stays is [shard.Out.Stays]:
// if it is set, a recipient on the same host reads the payload from shared memory.
func (p *proc) send(to string, h *wire.Header, tail []byte, stays bool, deliver func(*wire.Message)) {
	w := p.w
	defer w.charge(w.charge(""))
	if !w.quiet() && !w.plan.Near && !w.detours.has(p.name, to) && h.Kind == wire.Push && h.Encoding == wire.F32 && w.memory[&tail[0]] != nil {
		// A real connection reads a gradient from the worker's buffer, and computes its checksum, only when it gets to
		// send the message. Delay both, so that a worker which reuses the buffer too early sends wrong data.
		w.counts.LeftLate++
		late := *h
		w.after(w.between(0, 20*time.Millisecond), func() {
			if p.up {
				late.CRC = wire.Checksum(tail)
				p.transmit(to, &late, tail, false, deliver)
			}
		})
		return
	}
	p.transmit(to, h, tail, stays, deliver)
}

func (p *proc) transmit(to string, h *wire.Header, tail []byte, stays bool, deliver func(*wire.Message)) {
	w := p.w
	w.counts.Messages++
	if h.Kind == wire.Confirm {
		w.counts.Confirmations++
	}
	w.countClaims(h)
	if w.watch != nil {
		w.watch(p.name, h)
	}
	if h.Kind == wire.Push || h.Kind.HasParams() {
		w.counts.Tensors += uint64(len(tail))
	}
	if h.Kind == wire.StatePiece {
		w.counts.StatePieces += uint64(min(1, len(tail)))
	}
	copies := 1
	switch f := &w.plan.Faults; {
	case h.Kind == wire.News && len(tail) > 0 && w.bad(f.Deaf):
		copies = 0
		w.counts.Unheard++
	case w.bad(f.Loss):
		copies = 0
		w.counts.Lost++
		w.mix(uint64(h.Kind))
		if w.trace != nil {
			w.printf("%s → %s: %s: lost", p.name, to, describe(h))
		}
	case w.bad(f.Repeat):
		copies = 2
		w.counts.Repeated++
	}
	stale := w.bad(w.plan.Faults.Stale)
	if copies == 0 && !stale {
		return
	}
	tag := w.tag(h, tail, stays)
	if len(tail) > 0 && w.detours.has(p.name, to) {
		tag = nil
		w.counts.Detours++
	}
	frame := wire.AppendHeader(nil, h)
	if tag == nil {
		frame = wire.Append(nil, h, tail)
	}
	kind := h.Kind
	arrive := func(d time.Duration) {
		w.after(d, func() {
			if w.now < p.mute || p.drops(kind) {
				w.counts.Lost++
				return
			}
			m, err := wire.Decode(frame, nil)
			if err != nil {
				w.fail("frame from %s to %s: %v", p.name, to, err)
				return
			}
			if tag != nil {
				m.Tail, m.Tag = tail, tag
				m.Vouch()
			}
			w.logMessage(p.name, to, m)
			deliver(m)
		})
	}
	for range copies {
		d := w.between(w.plan.Faults.MinDelay, w.plan.Faults.MaxDelay)
		if w.bad(w.plan.Faults.Slow) {
			d *= 40
		}
		if h.Kind == wire.News && strings.HasPrefix(to, "shard-") {
			d += w.plan.Faults.ShardsLag
		}
		arrive(d)
	}
	if stale {
		w.counts.Stale++
		arrive(w.between(100*time.Millisecond, 3*time.Second))
	}
}

// hear calls f in the process with an arrived message, unless the process is dead or cut off. f gets its own copy of
// the header, but shares the read-only payload with other receiving processes.
func (p *proc) hear(m *wire.Message, f func(*wire.Message)) {
	if !p.up {
		return
	}
	if p.w.now < p.deaf || p.drops(m.Kind) {
		p.w.counts.Lost++
		return
	}
	if p.w.meter != nil {
		p.w.meter.receive(p.name, m)
	}
	own := *m
	p.run(func() { f(&own) })
}

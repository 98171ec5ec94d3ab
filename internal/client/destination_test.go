package client

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
)

// paramsOf is the header of a chunk of parameters.
func (x *script) paramsOf(v uint64, chunk uint32) *wire.Header {
	h := wire.Header{Kind: wire.Params, Job: testJob, Chunk: chunk, Step: v, Count: 4, Shard: uint32(x.shardOf(chunk)), Timeline: 1}
	h.Epoch = uint64(10 + h.Shard)
	return &h
}

// receive plays a connection that reads a chunk where the session wants it.
func (x *script) receive(h *wire.Header, number float32) (m *wire.Message, dst []byte) {
	x.t.Helper()
	dst, done := x.s.Destination(h, 16)
	if dst == nil {
		x.t.Fatalf("no place for chunk %d of version %d", h.Chunk, h.Step)
	}
	copy(dst, wire.Bytes32([]float32{number, number, number, number}))
	h.CRC = wire.Checksum(dst)
	return wire.NewMessage(*h, dst, done), dst
}

func (x *script) noPlace(why string, h *wire.Header) {
	x.t.Helper()
	if dst, _ := x.s.Destination(h, 16); dst != nil {
		x.t.Errorf("a connection may write chunk %d of version %d: %s", h.Chunk, h.Step, why)
	}
}

// A chunk is received in the memory that Take hands out: by one connection at a time, by the next
// one if what came was damaged or cut short, and by none once it was accepted.
func TestReceiveInPlace(t *testing.T) {
	x := newScript(t, nil)
	x.noPlace("the job is not known", x.paramsOf(0, 0))
	x.member(0)
	x.here(0)
	m, dst := x.receive(x.paramsOf(0, 0), 1)
	x.noPlace("another one does", x.paramsOf(0, 0))
	dst[3] ^= 1
	x.s.Handle(m, x.now)
	_, done := x.s.Destination(x.paramsOf(0, 0), 16)
	done() // the connection was lost
	m, _ = x.receive(x.paramsOf(0, 0), 2)
	x.give(0, 0) // a copy from elsewhere comes to nothing
	x.s.Handle(m, x.now)
	x.noPlace("it was accepted", x.paramsOf(0, 0))
	x.give(0, all()[1:]...)
	for _, h := range []*wire.Header{x.paramsOf(0, 1), x.paramsOf(1, 1), x.paramsOf(0, 99)} {
		x.noPlace("nobody wants it", h)
	}
	if w := x.take(); w.Params[0] != 2 || &wire.Bytes32(w.Params)[0] != &dst[0] {
		t.Errorf("the parameters begin with %v, want 2, where they were received", w.Params[0])
	}
}

// Memory that a connection writes is not used for another version, but may be when it has ended.
func TestReceivedTooLate(t *testing.T) {
	d := destinations{job: testJob, layout: newScript(t, nil).plan.Layout, async: true}
	made := 0
	alloc := func() packed.Vector { made++; return packed.Plain(make([]float32, d.layout.P)) }
	d.landings = []*landing{newLanding(alloc(), d.layout.Chunks())}
	first := d.open(0, 1, 7, nil, alloc)
	h := wire.Header{Kind: wire.Params, Job: testJob, Timeline: 1, Seq: 7}
	_, done := d.find(&h, 16)
	second := d.open(0, 2, 7, nil, alloc)
	if second == first || made != 2 {
		t.Error("a connection that reads for the last timeline writes into the next one's parameters")
	}
	done()
	h.Timeline = 2
	_, done = d.find(&h, 16)
	if x := d.open(0, 3, 7, nil, alloc); x != first || made != 2 {
		t.Errorf("memory that is free again is not used: %d were made", made)
	}
	closed := false
	d.close(func() { closed = true })
	if closed {
		t.Error("the memory was given back while a connection writes there")
	}
	if done(); !closed {
		t.Error("the memory was not given back")
	}
	if dst, _ := d.find(&h, 16); dst != nil {
		t.Error("memory that was given back may be written")
	}
}

// What shows a server's memory cannot be written, and is received elsewhere.
func TestShownIsNoDestination(t *testing.T) {
	x := newScript(t, nil)
	shown := true
	x.s.cfg.Place = func(dst []float32, payload []byte) bool { wire.CopyFloat32s(dst, payload); return shown }
	x.member(0)
	x.here(0)
	x.give(0, all()...)
	again := func() { x.s.pulls.assign(&x.s.pulls.vers[0], 0, true) }
	again()
	x.noPlace("it shows memory of a server", x.paramsOf(0, 0))
	shown = false
	x.give(0, 0)
	again()
	if dst, _ := x.s.Destination(x.paramsOf(0, 0), 16); dst == nil {
		t.Error("what was copied since may be written")
	}
}

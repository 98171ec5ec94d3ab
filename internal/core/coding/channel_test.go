package coding

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"tributary/comm/wire"
)

const (
	values       = 5000
	payloadBytes = 4 * values
)

// version returns a chunk's weights after the given step. Those of nearby steps resemble each other.
func version(chunk uint32, step uint64) []byte {
	r, x := rand.New(rand.NewPCG(uint64(chunk), 1)), make([]float32, values)
	for i := range x {
		x[i] = float32(r.NormFloat64() + 1e-6*float64(step)*r.NormFloat64())
	}
	return wire.Bytes32(x)
}

func terms(versions int, payloads int64) Terms {
	return Terms{Submission: 7, Versions: versions, Bytes: payloads * payloadBytes}
}

// pair is one direction of a connection, whose receiver has memory of its own.
type pair struct {
	*testing.T
	from, to *Channel
}

func connect(t *testing.T, server *Bases, sender, receiver Terms) pair {
	p := pair{t, NewChannel(server), NewChannel(new(Bases))}
	p.from.Allow("j", sender, nil)
	p.to.Allow("j", receiver, nil)
	return p
}

func params(chunk uint32, step uint64) *wire.Header {
	return &wire.Header{Kind: wire.Params, Job: "j", Submission: 7, Chunk: chunk, Step: step}
}

// send carries a version of a chunk, and fails unless it arrives unchanged.
func (p pair) send(chunk uint32, step uint64) Encoded {
	p.Helper()
	return p.carry(params(chunk, step), version(chunk, step))
}

func (p pair) carry(h *wire.Header, payload []byte) Encoded {
	p.Helper()
	code, e := p.from.Encode(nil, h, payload)
	for _, slot := range e.Freed {
		p.to.Free(slot)
	}
	if !e.Coded {
		return e
	}
	got := make([]byte, e.Bytes)
	kept, err := p.to.Decode(got, h, e.Form, code)
	if err != nil || !bytes.Equal(got, payload) {
		p.Fatalf("chunk %d of step %d in the form %+v has not arrived unchanged: %v", h.Chunk, h.Step, e.Form, err)
	}
	if kept {
		p.from.Kept(e.Slot)
	}
	return e
}

func TestReceiversInStepShareOneCode(t *testing.T) {
	server := new(Bases)
	a, b, late := connect(t, server, terms(1, 2), terms(1, 1)), connect(t, server, terms(1, 2), terms(1, 1)), connect(t, server, terms(1, 2), terms(1, 1))
	for step := range uint64(6) {
		if step == 3 { // The first receiver of a version lacks the base.
			if e := late.send(0, step); e.OnBase || !e.Coded {
				t.Errorf("a new receiver gets %+v", e)
			}
		}
		first, second := a.send(0, step), b.send(0, step)
		if first.OnBase != (step > 0) || second.OnBase != (step > 0) || second.Spent != 0 {
			t.Errorf("step %d: %+v and %+v", step, first, second)
		}
	}
	if e := late.send(0, 5); e.OnBase {
		t.Errorf("a receiver that has missed a version gets %+v", e)
	}
	if e := late.send(0, 2); e.Slot != 0 || !a.send(0, 6).OnBase {
		t.Errorf("an old version has become a base: %+v", e)
	}
}

func TestSecondVersionServesWhoMissesAStep(t *testing.T) {
	server := new(Bases)
	all, some := connect(t, server, terms(2, 4), terms(2, 1)), connect(t, server, terms(2, 4), terms(2, 1))
	for step := range uint64(7) {
		if step%2 == 0 && some.send(0, step).OnBase != (step > 0) || all.send(0, step).OnBase != (step > 0) {
			t.Errorf("step %d is not coded on a base", step)
		}
	}
}

// Previews, rollbacks, lagging receivers and tight limits give any order of versions.
func TestAnyOrderArrivesUnchanged(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		server, limit := new(Bases), terms(1+r.IntN(2), r.Int64N(14))
		var pairs [3]pair
		for i := range pairs {
			pairs[i] = connect(t, server, limit, terms(1, r.Int64N(4)))
		}
		timeline, newest := uint64(1), uint64(3)
		for range 150 {
			if newest += r.Uint64N(2); r.IntN(50) == 0 {
				timeline, newest = timeline+1, 3
			}
			h := params(r.Uint32N(3), newest-r.Uint64N(3))
			h.Timeline = timeline
			pairs[r.IntN(3)].carry(h, version(h.Chunk+r.Uint32N(8)/7, h.Step+r.Uint64N(2)))
			if n := server.Bytes(); n > limit.Bytes {
				t.Fatalf("the server holds %d bytes under %+v", n, limit)
			}
		}
	}
}

func TestNoPeerExceedsTheReceiversTerms(t *testing.T) {
	server := new(Bases)
	var peers [2]pair
	for i := range peers {
		peers[i] = pair{t, NewChannel(new(Bases)), NewChannel(server)}
		peers[i].from.Allow("j", terms(2, 1000), nil)
		peers[i].to.Allow("j", terms(1, 3), nil)
	}
	onBase := 0
	for step := range uint64(2) {
		for chunk := range uint32(10) {
			if peers[chunk%2].send(chunk, step).OnBase {
				onBase++
			}
		}
	}
	if onBase != 3 || server.Bytes() != 3*payloadBytes {
		t.Errorf("%d chunks have bases, in %d bytes", onBase, server.Bytes())
	}
	peers[0].to.Close()
	if server.Bytes() != payloadBytes {
		t.Errorf("%d bytes remain for the other peer's one base", server.Bytes())
	}
}

// After a shard has moved, its chunks make room for others at both ends.
func TestUnusedBasesEnd(t *testing.T) {
	p := connect(t, new(Bases), terms(1, 4), terms(1, 2))
	var last Encoded
	for step := range uint64(3 + patience + 2) {
		p.send(0, step)
		last = p.send(1+uint32(min(step/3, 1)), step)
	}
	if !last.OnBase || len(p.from.unkept) > 0 {
		t.Errorf("the new chunk travels as %+v", last)
	}
}

func TestBasesEndWithTheirJob(t *testing.T) {
	for name, end := range map[string]func(*Channel){
		"forbidden":          func(c *Channel) { c.Forbid("j") },
		"closed":             func(c *Channel) { c.Close(); c.Allow("j", terms(1, 2), nil) },
		"another submission": func(c *Channel) { c.Allow("j", Terms{Submission: 8, Bytes: 1 << 30}, nil) },
	} {
		p := connect(t, new(Bases), terms(1, 2), terms(1, 1))
		p.send(0, 0)
		if p.from.bases.Bytes() != 2*payloadBytes || p.to.bases.Bytes() != payloadBytes {
			t.Fatalf("the ends hold %d and %d bytes", p.from.bases.Bytes(), p.to.bases.Bytes())
		}
		end(p.from)
		end(p.to)
		if e := p.send(0, 1); e.Coded || p.from.bases.Bytes()+p.to.bases.Bytes() > 0 || len(p.to.received) > 0 {
			t.Errorf("%s: the ends hold %d and %d bytes, and send %+v", name, p.from.bases.Bytes(), p.to.bases.Bytes(), e)
		}
	}
}

func TestWhatStaysRaw(t *testing.T) {
	p := connect(t, new(Bases), terms(1, 2), terms(1, 1))
	noise := make([]byte, payloadBytes)
	rand.NewChaCha8([32]byte{}).Read(noise)
	gradient := wire.Header{Kind: wire.Push, Job: "j", Submission: 7}
	if e := p.carry(&gradient, version(0, 0)); !e.Coded || e.Slot != 0 {
		t.Errorf("a gradient travels as %+v", e)
	}
	if p.carry(&gradient, noise).Coded || p.carry(&gradient, make([]byte, LeastBytes)).Coded {
		t.Error("noise or a short payload is coded")
	}
	for name, change := range map[string]func(*wire.Header){
		"another job":        func(h *wire.Header) { h.Job = "private" },
		"another submission": func(h *wire.Header) { h.Submission++ },
		"a masked update":    func(h *wire.Header) { h.Encoding = wire.Masked },
	} {
		h := gradient
		if change(&h); p.carry(&h, make([]byte, payloadBytes)).Coded {
			t.Errorf("%s is coded", name)
		}
	}
}

func TestWrongFormsAreRefused(t *testing.T) {
	p := connect(t, new(Bases), terms(1, 2), terms(1, 2))
	p.send(0, 0)
	code, e := p.from.Encode(nil, params(0, 1), version(0, 1))
	for _, f := range []Form{{payloadBytes, 0, true}, {payloadBytes, e.Slot + 1, true}, {payloadBytes + 8, e.Slot, true}, {payloadBytes, e.Slot, false}} {
		if _, err := p.to.Decode(make([]byte, f.Bytes), params(0, 1), f, code); err == nil {
			t.Errorf("the form %+v is accepted in place of %+v", f, e.Form)
		}
	}
}

func TestReadMode(t *testing.T) {
	for value, want := range map[string]Mode{"": Auto, "auto": Auto, "on": On, "off": Off, "1": ""} {
		t.Setenv(Variable, value)
		if got, err := ReadMode(); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q gives %q, %v", value, got, err)
		}
	}
}

package replica

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/privacy"
)

// Both shards reach the undisturbed result although the stream loses, repeats, reorders and damages frames.
func TestFaultyNetwork(t *testing.T) {
	const steps = 12
	want := undisturbed(t, steps)
	var resent, damaged uint64
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 1))
		limits := Limits{Bytes: []int{100, 0}[seed%2], Inputs: []int{3, 0}[seed/2%2], Inline: []int{1, 64}[seed/4%2], Piece: []int{12, 0}[seed/8%2]}
		p := newPair(t, func(_ int, c *Config) { c.Limits = limits })
		p.shuffle, p.tamper = random, func(e *envelope) bool {
			switch random.IntN(10) {
			case 0, 1:
				return false
			case 2:
				p.network = append(p.network, *e)
			case 3:
				if e.tail = slices.Clone(e.tail); len(e.tail) > 0 {
					e.tail[random.IntN(len(e.tail))] ^= 1 << random.IntN(8)
				}
			}
			return true
		}
		for step, tries := uint64(0), 0; step < steps; step, _ = p.primary.Shard().Versions() {
			if tries++; tries > 2000 {
				t.Fatalf("seed %d: the job is stuck at step %d", seed, step)
			}
			p.backup.slow = random.IntN(3) == 0
			p.push(p.primary, step)
			p.wait(50 * time.Millisecond)
			if handled, held := uint64(len(p.primary.digests)), p.backup.Stats().Inputs; handled > held {
				t.Fatalf("seed %d: the primary has handled %d inputs, and the backup holds %d", seed, handled, held)
			}
		}
		p.backup.slow = false
		p.settle()
		if !bytes.Equal(p.primary.params, want) || !bytes.Equal(p.backup.params, want) || len(p.backup.sent) > 0 {
			t.Fatalf("seed %d: the parameters differ from the undisturbed run's, or the backup has sent %d messages", seed, len(p.backup.sent))
		}
		resent, damaged = resent+p.primary.Stats().Resent, damaged+p.backup.Stats().Damaged
	}
	if resent == 0 || damaged == 0 {
		t.Errorf("%d frames were sent again and %d were damaged: want some of each", resent, damaged)
	}
}

// A frame with a valid checksum and impossible contents never reaches the shard, and is sent again.
func TestImpossibleFrames(t *testing.T) {
	for name, damage := range map[string]func(e *envelope){
		"a short input":         func(e *envelope) { e.tail = e.tail[:headLen-1] },
		"too many pieces":       func(e *envelope) { le.PutUint32(e.tail[28:], math.MaxUint32) },
		"a piece of 4 GiB":      func(e *envelope) { le.PutUint32(e.tail[headLen:], math.MaxUint32) },
		"an unknown kind":       func(e *envelope) { e.tail[24] = byte(promotion) },
		"withheld and sent":     func(e *envelope) { e.tail[26] = byte(wire.WithheldValues) },
		"another input":         func(e *envelope) { le.PutUint64(e.tail, e.h.Seq+1) },
		"a piece that is short": func(e *envelope) { e.tail = e.tail[:4] },
		"a piece that differs":  func(e *envelope) { e.tail[5]++ },
	} {
		p := newPair(t, nil)
		p.settle()
		victim := p.primary.send.acked + 1
		if name == "a piece that is short" || name == "a piece that differs" {
			victim++
		}
		p.tamper = func(e *envelope) bool {
			if e.h.Kind == wire.Input && e.h.Seq == victim {
				damage(e)
				e.h.CRC, p.tamper = wire.Checksum(e.tail), nil
			}
			return true
		}
		p.push(p.primary, 0)
		if p.backup.Stats().Damaged != 1 || p.primary.Stats().Resent != 1 || !bytes.Equal(p.backup.params, undisturbed(t, 1)) {
			t.Errorf("%s: the backup has %+v and the primary %+v", name, p.backup.Stats(), p.primary.Stats())
		}
	}
}

// Frames that are only slow are not sent again.
func TestSlowLink(t *testing.T) {
	p := newPair(t, nil)
	var delayed []envelope
	p.tamper = func(e *envelope) bool { delayed = append(delayed, *e); return false }
	p.push(p.primary, 0)
	p.wait(3 * time.Second)
	p.tamper, p.network = nil, delayed
	p.settle()
	if p.at(p.primary, 1); p.primary.Stats().Resent != 0 {
		t.Errorf("%d frames were sent again", p.primary.Stats().Resent)
	}
}

// A slow backup stops the primary, both queues stay bounded, and nothing is sent twice.
func TestBackpressure(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.Inputs = 4 })
	p.settle()
	p.backup.slow = true
	for step := range uint64(20) {
		p.push(p.primary, step)
	}
	p.wait(time.Second)
	p.at(p.primary, 2)
	if s := p.primary.Stats(); !p.primary.Full() || s.Dropped != 32 || s.Resent != 0 || p.backup.queue.len() != 4 {
		t.Errorf("the primary has %+v, and the backlog has %d inputs", s, p.backup.queue.len())
	}
	p.backup.slow = false
	p.settle()
	p.at(p.primary, 4)
	p.at(p.backup, 4)
}

// Stream messages of anyone but the other replica, in this epoch, are refused and counted.
func TestStrangers(t *testing.T) {
	for name, change := range map[string]func(*wire.Header){
		"a worker":           func(h *wire.Header) { h.Worker = "w" },
		"another server":     func(h *wire.Header) { h.Worker = "ps-3" },
		"an old epoch":       func(h *wire.Header) { h.Epoch-- },
		"another shard":      func(h *wire.Header) { h.Shard++ },
		"another timeline":   func(h *wire.Header) { h.Timeline++ },
		"another submission": func(h *wire.Header) { h.Submission++ },
	} {
		for _, kind := range []wire.Kind{wire.Input, wire.Received} {
			p := newPair(t, nil)
			p.settle()
			changed := uint64(0)
			p.tamper = func(e *envelope) bool {
				if e.h.Kind == kind {
					change(&e.h)
					changed++
				}
				return true
			}
			p.push(p.primary, 0)
			if p.at(p.primary, 0); changed == 0 || p.primary.Stats().Refused+p.backup.Stats().Refused != changed {
				t.Errorf("%s: of %d messages the primary refuses %d and the backup %d", name, changed, p.primary.Stats().Refused, p.backup.Stats().Refused)
			}
		}
	}
}

// A gradient in shared memory has no checksum, and its worker may overwrite it. Both shards read the same bytes.
func TestSharedMemory(t *testing.T) {
	for _, inline := range []int{1, 64} {
		p := newPair(t, func(_ int, c *Config) { c.Inline = inline })
		p.tamper = lose
		for chunk := range 2 {
			h, tail := gradient(p.primary, 0, chunk)
			h.CRC = 0
			m := wire.NewMessage(h, tail, nil)
			m.Vouch()
			p.do(p.primary, p.primary.Handle(m, p.clock(p.primary)))
			clear(tail)
		}
		p.settle()
		p.tamper = nil
		p.wait(200 * time.Millisecond)
		if want := undisturbed(t, 1); !bytes.Equal(p.primary.params, want) || !bytes.Equal(p.backup.params, want) {
			t.Errorf("with payloads of up to %d bytes inline, the parameters differ from the undisturbed run's", inline)
		}
	}
}

// The backup refuses a NaN like its primary, also if its connection has vouched for the frame without scanning it.
func TestNotFinite(t *testing.T) {
	p := newPair(t, nil)
	p.settle()
	h, tail := gradient(p.primary, 0, 0)
	le.PutUint32(tail, math.Float32bits(float32(math.NaN())))
	h.CRC = wire.Checksum(tail)
	p.do(p.primary, p.primary.Handle(p.message(h, tail), p.clock(p.primary)))
	p.tamper = func(e *envelope) bool {
		m := p.message(e.h, e.tail)
		m.Vouch()
		p.do(e.to, e.to.Handle(m, p.clock(e.to)))
		return false
	}
	if p.settle(); p.primary.last(wire.Ack).Code != wire.ErrNotFinite || p.backup.Shard().Stats().Refused != 1 {
		t.Errorf("the primary answers %v, and the backup has %+v", p.primary.last(wire.Ack).Code, p.backup.Shard().Stats())
	}
}

// The backup of a private job gets the primary's noise key, which never appears in the stream.
func TestSecret(t *testing.T) {
	keys := [2]privacy.Key{privacy.NewKey(), privacy.NewKey()}
	p := newPair(t, func(i int, c *Config) { c.Shard.Privacy, c.Shard.Secret = &privacy.Plan{}, keys[i] })
	p.tamper = lose // The primary must ask for the public key again.
	p.settle()
	var got privacy.Key
	p.tamper = func(e *envelope) bool {
		if bytes.Contains(e.tail, keys[0][:8]) || bytes.Contains(e.tail, keys[1][:8]) {
			t.Errorf("a message of kind %d holds a key", e.h.Kind)
		}
		if in, err := decode(e.tail, nil); err == nil && in.kind == secret {
			got = must(p.backup.masked([]byte(in.text[publicLen:]), []byte(in.text[:publicLen])))
		}
		return true
	}
	if p.wait(100 * time.Millisecond); got != keys[0] || p.backup.Shard().Ledger().Timeline != 1 {
		t.Errorf("the backup has not started with the primary's key")
	}
}

// Whatever decodes encodes to an input that decodes alike, and nothing makes a backup panic.
func FuzzInput(f *testing.F) {
	push := wire.NewMessage(wire.Header{Kind: wire.Push, Job: "job", Worker: "w", Count: 1}, []byte{1, 2, 3, 4}, nil)
	header := wire.NewMessage(push.Header, nil, nil)
	header.Withheld = wire.WithheldValues
	for _, in := range []input{{kind: message, msg: header}, {kind: chunkAggregate, msg: push}, {kind: localReaders, text: "w x"},
		{kind: message, msg: push}, {kind: message, msg: push, vouched: true, pieces: []piece{{4, 7}}}, {kind: tick, x: 1, y: 2},
		{kind: notSaved, text: "full"}, {kind: loaded}, {kind: secret, text: string(make([]byte, secretLen))}} {
		in.n = 2
		f.Add(in.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if in, err := decode(b, nil); err == nil {
			once := in.encode()
			if again, err := decode(once, nil); err != nil || !bytes.Equal(again.encode(), once) {
				t.Fatalf("%x encodes to %x, which decodes otherwise: %v", b, once, err)
			}
		}
		p := newAggregating(t, func(c *Config) { c.Inline = 0 })
		h := p.primary.header(wire.Input)
		h.Seq, h.CRC = 2, wire.Checksum(b)
		p.do(p.backup, p.backup.Handle(p.message(h, b), p.now))
		p.settle()
	})
}

// While the workers compute, the stream carries only the ticks after which the shard reports.
func TestIdleShardHasFewInputs(t *testing.T) {
	p := newPair(t, nil)
	p.wait(time.Second)
	inputs, transmissions := p.primary.Stats().Inputs, p.primary.send.sent
	for range 20 {
		beacon := p.message(wire.Header{Kind: wire.News, Job: "job", Timeline: 1, Seq: p.led.N}, nil)
		p.do(p.primary, p.primary.Handle(beacon, p.clock(p.primary)))
		p.wait(250 * time.Millisecond)
	}
	if n, sent := p.primary.Stats().Inputs-inputs, p.primary.send.sent-transmissions; n != 10 || sent != 10 {
		t.Errorf("five seconds take %d inputs and %d messages", n, sent)
	}
}

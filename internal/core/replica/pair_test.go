package replica

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
	"tributary/shard"
)

const chunkLen = 8

var servers = []ledger.Server{{Node: "ps-1", Process: 1}, {Node: "ps-2", Process: 1}}

// side is one replica of a pair, with all that it has output.
type side struct {
	*Replica
	digests map[uint64]uint64 // of its shard's outputs, by input
	sent    []wire.Header     // to workers and to the coordinator
	outs    []shard.Out       // the same messages, with their receivers and payloads
	params  []byte            // the latest parameters of chunk 0 that its shard has output
	disk    []shard.Out       // reads and writes that have not ended
	removed []uint64          // the steps of the files that it has withdrawn
	slow    bool              // it takes no steps
}

// envelope is a stream message on its way.
type envelope struct {
	to   *side
	h    wire.Header
	tail []byte
}

// pair drives both replicas of a job's only shard by hand. The job has two chunks.
type pair struct {
	t               *testing.T
	led             ledger.State
	primary, backup *side
	now             time.Duration
	network         []envelope
	tamper          func(*envelope) (arrives bool)
	shuffle         *rand.Rand
	live            int // messages that have not been released
}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// newPair starts both replicas. change, if not nil, edits the configuration of the primary (i is 0) and of the backup.
func newPair(t *testing.T, change func(i int, c *Config)) *pair {
	return newPairOf(t, []string{"w"}, change)
}

// newPairOf is like newPair for a job with a rank for each worker.
func newPairOf(t *testing.T, workers []string, change func(i int, c *Config)) *pair {
	p := &pair{t: t, now: time.Second}
	var ranks []ledger.Member
	for _, w := range workers {
		ranks = append(ranks, ledger.Member{Worker: w, Incarnation: 1})
	}
	p.decide(&ledger.Decision{Kind: ledger.View, View: 1, Ranks: ranks})
	p.decide(&ledger.Decision{Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{2}, Placement: ledger.PlaceWithBackups(servers[:1], servers[1:])})
	lay := must(layout.New([]layout.Tensor{{Name: "w", Shape: []int{2 * chunkLen}}}, chunkLen))
	var sides [2]*side
	for i := range sides {
		s := &side{digests: map[uint64]uint64{}}
		terms := protocol.Terms{Job: "job", Layout: lay, Shards: 1, Ranks: len(ranks), Steps: 1000, Window: 8, Broadcast: true, Checkpoints: 2}
		update := protocol.Update{Rule: must(optim.New[float32]("sgd", map[string]any{"momentum": 0.9})), LR: func(uint64) float64 { return 0.1 },
			Agg: must(aggregate.New[float32](aggregate.Config{Rule: "mean", By: "examples"}, len(ranks)))}
		cfg := Config{Shard: shard.ConfigOf(&terms, &update, 0), Self: servers[i], Limits: Limits{Inline: 16}, Handled: s.handled}
		if cfg.Shard.Epoch = 2; change != nil {
			change(i, &cfg)
		}
		s.Replica, sides[i] = New(cfg, &p.led), s
	}
	p.primary, p.backup = sides[0], sides[1]
	for _, s := range sides {
		p.do(s, s.Start(&p.led, p.clock(s)))
	}
	t.Cleanup(p.end)
	return p
}

func (s *side) handled(n uint64, outs []shard.Out) {
	if n != 0 {
		s.digests[n] = Digest(outs)
	}
	for _, o := range outs {
		if o.H.Kind == wire.Params && o.H.Chunk == 0 {
			s.params = slices.Clone(o.Tail)
		}
	}
}

// end checks what must hold in every test: the backup holds every input that the primary has handled under the stream,
// both shards have had the same outputs, and all memory comes back.
func (p *pair) end() {
	for n, got := range p.backup.digests {
		if want, ok := p.primary.digests[n]; ok && got != want {
			p.t.Errorf("the outputs for input %d differ", n)
		}
	}
	p.primary.Close()
	if p.backup.Close(); p.live != 0 {
		p.t.Errorf("%d messages were not released", p.live)
	}
}

// clock returns the time on the server of s. The backup's clock is far behind.
func (p *pair) clock(s *side) time.Duration {
	if s == p.primary {
		return p.now + time.Hour
	}
	return p.now
}

func (p *pair) decide(d *ledger.Decision) {
	if d.N = p.led.N + 1; !p.led.Apply(d) {
		p.t.Fatalf("decision %+v is refused", d)
	}
}

// failOver decides that the server of s has failed. No replica learns of it yet.
func (p *pair) failOver(s *side) {
	p.decide(p.led.FailoverOf(ledger.Failure{Node: s.cfg.Self.Node, Cause: ledger.Silent}, func(_ int, on ledger.Server) bool { return on == s.cfg.Self }))
}

func (p *pair) learn(s *side) { p.do(s, s.Decided(&p.led, p.clock(s))) }

// message returns a message whose payload is overwritten when it is released, as pooled memory is.
func (p *pair) message(h wire.Header, tail []byte) *wire.Message {
	frame := wire.Append(nil, &h, tail)
	p.live++
	return must(wire.Decode(frame, func() { p.live--; clear(frame) }))
}

func (p *pair) do(s *side, outs []shard.Out) {
	for _, o := range outs {
		switch o.Kind {
		case ToPeer:
			e := envelope{p.backup, o.H, slices.Clone(o.Tail)}
			if s == p.backup {
				e.to = p.primary
			}
			p.network = append(p.network, e)
		case shard.SaveCheckpoint, shard.LoadCheckpoint:
			s.disk = append(s.disk, o)
		case shard.DropCheckpoints:
		case Withdraw:
			s.removed = append(s.removed, o.Cut.Step)
		default:
			s.sent = append(s.sent, o.H)
			o.Tail = slices.Clone(o.Tail)
			s.outs = append(s.outs, o)
		}
	}
}

// settle delivers messages and takes steps until nothing is left to do.
func (p *pair) settle() {
	for {
		for _, s := range []*side{p.primary, p.backup} {
			for !s.slow && s.Ready() {
				p.do(s, s.Step(p.clock(s)))
			}
		}
		if len(p.network) == 0 {
			return
		}
		i := 0
		if p.shuffle != nil {
			i = p.shuffle.IntN(len(p.network))
		}
		e := p.network[i]
		if p.network = slices.Delete(p.network, i, i+1); p.tamper == nil || p.tamper(&e) {
			p.do(e.to, e.to.Handle(p.message(e.h, e.tail), p.clock(e.to)))
		}
	}
}

// wait lets time pass in ticks.
func (p *pair) wait(d time.Duration) {
	for end := p.now + d; p.now < end; {
		p.now += 50 * time.Millisecond
		for _, s := range []*side{p.primary, p.backup} {
			p.do(s, s.Tick(p.clock(s)))
		}
		p.settle()
	}
}

// gradient returns the push of one chunk of a step to the replica s.
func gradient(s *side, step uint64, chunk int) (wire.Header, []byte) {
	g := make([]float32, chunkLen)
	for i := range g {
		g[i] = float32(i+chunk) / float32(step+3)
	}
	tail := wire.Bytes32(g)
	return wire.Header{Kind: wire.Push, Job: "job", Timeline: 1, View: 1, Epoch: s.Epoch(), Worker: "w", Incarnation: 1, Step: step, Pulled: step,
		Chunk: uint32(chunk), Count: chunkLen, Examples: 1, CRC: wire.Checksum(tail)}, tail
}

// push gives s the gradient of a step, and settles.
func (p *pair) push(s *side, step uint64) {
	for chunk := range 2 {
		p.do(s, s.Handle(p.message(gradient(s, step, chunk)), p.clock(s)))
	}
	p.settle()
}

// at checks that the shard of s has reached a version.
func (p *pair) at(s *side, want uint64) {
	p.t.Helper()
	if lo, hi := s.Shard().Versions(); lo != want || hi != want {
		p.t.Fatalf("%s is at versions %d to %d, want %d", s.cfg.Self.Node, lo, hi, want)
	}
}

// last returns the latest message of a kind that s has sent, or the zero header.
func (s *side) last(kind wire.Kind) wire.Header {
	for _, h := range slices.Backward(s.sent) {
		if h.Kind == kind {
			return h
		}
	}
	return wire.Header{}
}

// takeDisk returns the only read or write that s has asked for.
func (p *pair) takeDisk(s *side) ledger.CheckpointID {
	p.t.Helper()
	if len(s.disk) != 1 {
		p.t.Fatalf("%s has asked for %d reads and writes, want 1", s.cfg.Self.Node, len(s.disk))
	}
	id := s.disk[0].Cut
	s.disk = nil
	return id
}

// save ends the write of s, with the given seal or error.
func (p *pair) save(s *side, seal uint32, err error) {
	p.t.Helper()
	if id := p.takeDisk(s); err != nil {
		p.do(s, s.CheckpointNotSaved(id, err, p.clock(s)))
	} else {
		p.do(s, s.CheckpointSaved(id, seal, p.clock(s)))
	}
	p.settle()
}

// undisturbed returns the parameters of chunk 0 after some steps without any fault.
func undisturbed(t *testing.T, steps uint64) []byte {
	p := newPair(t, nil)
	for step := range steps {
		p.push(p.primary, step)
	}
	p.at(p.primary, steps)
	return p.primary.params
}

func lose(*envelope) bool { return false }

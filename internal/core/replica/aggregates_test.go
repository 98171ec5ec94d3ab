package replica

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
	"tributary/shard"
)

// workers serve one rank each in the jobs of these tests.
var workers = []string{"a", "b", "c"}

// commitModes are the ways in which a step with aggregates commits.
var commitModes = map[string]func(*Config){
	"streaming":     func(*Config) {},
	"atomic":        func(c *Config) { c.Shard.Closing.Sums = true },
	"preaggregated": func(c *Config) { c.Shard.Closing.Sums, c.Shard.Preaggregate = true, true },
}

// newAggregating returns a pair with three ranks whose primary streams aggregates, unless a change says otherwise.
func newAggregating(t *testing.T, changes ...func(*Config)) *pair {
	p := newPairOf(t, workers, func(_ int, c *Config) {
		c.Aggregates, c.Shard.Dense = true, true
		for _, change := range changes {
			change(c)
		}
	})
	p.settle()
	return p
}

func forwardsPushes(c *Config) { c.Aggregates = false }

// from returns the header of a message from the present worker of rank to the replica s.
func (p *pair) from(rank int, kind wire.Kind, s *side) wire.Header {
	member := p.led.Ranks[rank]
	return wire.Header{Kind: kind, Job: "job", Timeline: 1, View: p.led.View, Known: p.led.N, Epoch: s.Epoch(),
		Rank: uint32(rank), Worker: member.Worker, Incarnation: member.Incarnation}
}

// rankValues returns the gradient of a rank for one chunk of a step.
func rankValues(rank int, step uint64, chunk int) []float32 {
	g := make([]float32, chunkLen)
	for i := range g {
		g[i] = float32((i+1)*(rank*rank+1)+chunk) / float32(step+7)
	}
	return g
}

// offer gives s a push without settling. edit, if not nil, changes it first.
func (p *pair) offer(s *side, rank int, step uint64, chunk int, edit func(*wire.Header, []float32)) {
	h, g := p.from(rank, wire.Push, s), rankValues(rank, step, chunk)
	h.Step, h.Pulled, h.Chunk, h.Count, h.Examples = step, step, uint32(chunk), chunkLen, float64(rank+1)
	if edit != nil {
		edit(&h, g)
	}
	h.CRC = wire.Checksum(wire.Bytes32(g))
	p.give(s, h, wire.Bytes32(g))
}

func (p *pair) give(s *side, h wire.Header, tail []byte) {
	p.do(s, s.Handle(p.message(h, tail), p.clock(s)))
}

// pushRanks gives s both chunks of a step from the given ranks, and settles.
func (p *pair) pushRanks(s *side, step uint64, ranks ...int) {
	for _, rank := range ranks {
		for chunk := range 2 {
			p.offer(s, rank, step, chunk, nil)
		}
	}
	p.settle()
}

// ask gives s a question from the worker of rank, and returns the answer of the given kind.
func (p *pair) ask(s *side, rank int, kind, answer wire.Kind, step uint64) shard.Out {
	p.t.Helper()
	h := p.from(rank, kind, s)
	h.Step, s.outs = step, nil
	p.give(s, h, nil)
	p.settle()
	i := slices.IndexFunc(s.outs, func(o shard.Out) bool { return o.H.Kind == answer })
	if i < 0 {
		p.t.Fatalf("%s does not answer a %s", s.cfg.Self.Node, wire.Uses[kind].Name)
	}
	return s.outs[i]
}

// reassign gives a rank to another worker. The primary learns of it only if tell is true.
func (p *pair) reassign(rank int, worker string, tell bool) {
	ranks := slices.Clone(p.led.Ranks)
	ranks[rank].Worker = worker
	p.decide(&ledger.Decision{Kind: ledger.View, View: p.led.View + 1, Ranks: ranks})
	if tell {
		p.tell(p.primary)
	}
}

// tell gives the shard of s all decisions.
func (p *pair) tell(s *side) {
	m := s.recordInput(&p.led).msg
	p.give(s, m.Header, m.Tail)
	p.settle()
}

// isAggregate reports whether e is the first frame of an aggregate.
func isAggregate(e *envelope) bool {
	in, err := decode(e.tail, nil)
	return e.h.Kind == wire.Input && err == nil && in.kind == chunkAggregate
}

// forwarded returns the parameters of chunk 0 after some steps of a pair that streams every push.
func forwarded(t *testing.T, steps uint64, changes ...func(*Config)) []byte {
	p := newAggregating(t, append(changes, forwardsPushes)...)
	for step := range steps {
		p.pushRanks(p.primary, step, 0, 1, 2)
	}
	p.at(p.primary, steps)
	return p.primary.params
}

// The stream carries one aggregate for each chunk and step, and no rank's values. The bits are those of a stream of pushes.
func TestAggregatesReplaceValues(t *testing.T) {
	for name, mode := range commitModes {
		for _, limits := range []Limits{{Inline: 64}, {Inline: 16}, {Inline: 16, Piece: 12}} {
			p := newAggregating(t, mode, func(c *Config) { c.Limits = limits })
			var stream []byte
			p.tamper = func(e *envelope) bool { stream = append(stream, e.tail...); return true }
			for step := range uint64(3) {
				p.pushRanks(p.primary, step, 0, 1, 2)
				for rank := range workers {
					if bytes.Contains(stream, wire.Bytes32(rankValues(rank, step, 1)[:3])) {
						t.Errorf("%s: the stream has the values of rank %d", name, rank)
					}
				}
			}
			want := forwarded(t, 3, mode)
			if p.at(p.backup, 3); !bytes.Equal(p.primary.params, want) || !bytes.Equal(p.backup.params, want) || p.primary.Stats().Aggregates != 6 {
				t.Errorf("%s, %+v: other parameters than without aggregates, or %d of them", name, limits, p.primary.Stats().Aggregates)
			}
		}
	}
}

// Nothing commits, and no partial sum leaves, while only the primary has the values.
func TestNothingFollowsFromWithheldValues(t *testing.T) {
	for name, mode := range commitModes {
		p := newAggregating(t, mode, func(c *Config) { c.Shard.Shards, c.Shard.Chunks = 2, layout.Range{Hi: 1} })
		p.tamper = func(e *envelope) bool { return !isAggregate(e) }
		for rank := range workers {
			p.offer(p.primary, rank, 0, 0, nil)
		}
		p.wait(time.Second)
		left := func() bool { // Shard 0 asks for the other's sums once it has its own.
			return slices.ContainsFunc(p.primary.sent, func(h wire.Header) bool {
				return h.Kind == wire.Params || h.Kind == wire.Partial || h.Kind == wire.AskPartial
			})
		}
		if p.at(p.primary, 0); left() || p.primary.last(wire.Ack).Level != wire.LevelStaged || p.primary.Shard().Stats().Taken != 3 {
			t.Errorf("%s: without the aggregate the primary has sent %+v", name, p.primary.sent)
		}
		p.tamper = nil
		if p.wait(time.Second); !left() {
			t.Errorf("%s: nothing follows from the aggregate", name)
		}
	}
}

// A rank's new worker must compute what a failover would lose.
func TestWhereCountsNoWithheldValues(t *testing.T) {
	for name, mode := range commitModes {
		p := newAggregating(t, mode)
		hold := wire.Header{Kind: wire.Hold, Job: "job", Timeline: 1, Known: p.led.N, Seq: 1} // so that step 0 stays open
		p.give(p.primary, hold, nil)
		p.pushRanks(p.primary, 0, 0, 1)
		if step := p.ask(p.primary, 0, wire.Where, wire.Here, 0).H.Step; step != 0 {
			t.Errorf("%s: with withheld values the shard needs step %d", name, step)
		}
		p.pushRanks(p.primary, 0, 2)
		if p.at(p.primary, 0); p.ask(p.primary, 0, wire.Where, wire.Here, 0).H.Step != 1 {
			t.Errorf("%s: the shard does not count its aggregates", name)
		}
	}
}

// Either replica fails before, during or after an aggregate. The survivor reaches the undisturbed result, and asks only for
// the pushes that it has lost.
func TestFailoverAroundAggregate(t *testing.T) {
	for name, mode := range commitModes {
		want := forwarded(t, 3, mode)
		for _, moment := range []string{"before", "unacknowledged header", "during", "after"} {
			for _, promotes := range []bool{false, true} {
				t.Run(fmt.Sprint(name, "/", moment, "/", promotes), func(t *testing.T) {
					p := newAggregating(t, mode)
					p.pushRanks(p.primary, 0, 0, 1, 2)
					p.pushRanks(p.primary, 1, 0, 1)
					p.interrupt(moment)
					survivor, failed := p.primary, p.backup
					if promotes {
						survivor, failed = failed, survivor
					}
					p.failOver(failed)
					p.learn(survivor)
					p.tamper, survivor.slow = lose, false
					p.settle()

					lost := 0
					if promotes && moment != "after" {
						lost = 3
					} else if moment == "before" {
						lost = 1
					}
					if again := p.pushMissing(survivor, 1); again != lost {
						t.Errorf("%d ranks push again, want %d", again, lost)
					}
					p.pushRanks(survivor, 2, 0, 1, 2)
					if p.at(survivor, 3); !bytes.Equal(survivor.params, want) {
						t.Error("the parameters differ from the undisturbed run's")
					}
				})
			}
		}
	}
}

// interrupt lets the last rank push step 1, unless the moment is before that, and stops the stream at the given moment.
func (p *pair) interrupt(moment string) {
	switch moment {
	case "before":
		return
	case "unacknowledged header":
		p.tamper = func(e *envelope) bool { return e.to == p.backup }
	case "during":
		p.tamper = func(e *envelope) bool { return !isAggregate(e) }
	case "after": // The backup holds the aggregates in its backlog.
		p.backup.slow = true
	}
	p.pushRanks(p.primary, 1, 2)
}

// pushMissing probes s as workers do after a failover, and pushes the ranks of a step that it lacks. It returns their number.
func (p *pair) pushMissing(s *side, step uint64) int {
	var missing []int
	for rank := range workers {
		h := p.from(rank, wire.AskPush, s)
		h.Step, s.outs = step, nil
		p.give(s, h, nil)
		p.settle()
		if slices.ContainsFunc(s.outs, func(o shard.Out) bool { return o.H.Kind == wire.Arrived && o.Tail[0] != 0b11 }) {
			missing = append(missing, rank)
		}
	}
	p.pushRanks(s, step, missing...)
	return len(missing)
}

// A push without values waits in the backup for a decision, and already names the epoch that the backup then gets.
func TestPromotionDropsEarlyHeaders(t *testing.T) {
	p := newAggregating(t)
	p.reassign(0, "d", false)
	p.failOver(p.primary)
	for chunk := range 2 {
		p.offer(p.primary, 0, 0, chunk, func(h *wire.Header, _ []float32) { h.Epoch = p.led.Epochs[0] })
	}
	p.settle()
	p.learn(p.backup)
	p.settle()
	if again := p.pushMissing(p.backup, 0); again != 3 || !bytes.Equal(p.backup.params, forwarded(t, 1)) {
		t.Errorf("%d ranks push again, or the parameters differ from the undisturbed run's", again)
	}
}

// Both replicas refuse the same early push for lack of room, although only one has the payloads.
func TestEarlyPushesCountAlike(t *testing.T) {
	p := newAggregating(t, func(c *Config) { c.Shard.Window = 1 })
	p.reassign(0, "d", false)
	for range 7 { // There is room for a chunk and a state of each rank.
		p.offer(p.primary, 0, 0, 0, nil)
	}
	p.settle()
	if a, b := p.primary.Shard().Stats().Refused, p.backup.Shard().Stats().Refused; a != 1 || b != 1 {
		t.Errorf("the primary has refused %d pushes and the backup %d, want 1", a, b)
	}
}

// The last chunk is complete first, and its headers have another rate. Both replicas take the step's scalars from it.
func TestScalarsAreFixedAtTheSameInput(t *testing.T) {
	for name, mode := range commitModes {
		p := newAggregating(t, mode)
		for _, chunk := range []int{1, 0} {
			for rank := range workers {
				p.offer(p.primary, rank, 0, chunk, func(h *wire.Header, _ []float32) { h.Rates = wire.RatesOf([]float64{float64(1 + chunk)}) })
			}
		}
		p.settle()
		if p.at(p.backup, 1); !bytes.Equal(p.primary.params, p.backup.params) || p.backup.Shard().LogSince(0)[0].LR != 2 {
			t.Errorf("%s: the replicas differ, or the backup has the rate %v", name, p.backup.Shard().LogSince(0)[0].LR)
		}
	}
}

// A rank's new worker pushes other values while the aggregate is on its way. The log names the values that count, and the
// new worker gets the acknowledgement.
func TestAggregatedPushesAreFinal(t *testing.T) {
	p := newAggregating(t)
	p.pushRanks(p.primary, 0, 0, 1)
	p.offer(p.primary, 2, 0, 0, nil)
	p.reassign(0, "d", false)
	m := p.primary.recordInput(&p.led).msg
	p.give(p.primary, m.Header, m.Tail)
	p.offer(p.primary, 0, 0, 0, func(_ *wire.Header, g []float32) { g[0]++ })
	p.settle()
	logged := p.backup.Shard().LogSince(0)[0].Inputs[0].CRC
	if logged != wire.Checksum(wire.Bytes32(rankValues(0, 0, 0))) || !bytes.Equal(p.backup.params, forwarded(t, 1)) {
		t.Error("the later push is in the log or in the parameters")
	}
	if !slices.ContainsFunc(p.primary.outs, func(o shard.Out) bool { return o.Worker == "d" && o.H.Level == wire.LevelApplied }) {
		t.Error("the new worker gets no acknowledgement")
	}
}

// Invalid values are not withheld, so both replicas refuse them.
func TestInvalidValuesAreStreamed(t *testing.T) {
	p := newAggregating(t)
	p.offer(p.primary, 0, 0, 0, func(_ *wire.Header, g []float32) { g[3] = float32(math.Inf(1)) })
	if p.settle(); p.primary.last(wire.Ack).Code != wire.ErrNotFinite || p.backup.Shard().Stats().Refused != 1 {
		t.Errorf("the primary answers %v, and the backup has %+v", p.primary.last(wire.Ack).Code, p.backup.Shard().Stats())
	}
}

// The backup finds ranks with equal or zero gradients without their values, and still reports them after its promotion.
func TestSameDataWithoutValues(t *testing.T) {
	for want, value := range map[string]float32{"ranks 0 and 1": 1, protocol.AllZero: 0} {
		p := newAggregating(t)
		for i := range 2 * 2 * len(workers) {
			p.offer(p.primary, i%3, uint64(i/6), i/3%2, func(_ *wire.Header, g []float32) { copy(g, slices.Repeat([]float32{value}, chunkLen)) })
			p.settle()
		}
		p.failOver(p.primary)
		p.learn(p.backup)
		if p.settle(); p.backup.last(wire.Report).Same != want {
			t.Errorf("the backup reports %q, want %q", p.backup.last(wire.Report).Same, want)
		}
	}
}

// Only the first phase of an external optimizer has aggregates.
func TestExternalAggregatesItsFirstPhase(t *testing.T) {
	p := newAggregating(t, func(c *Config) { c.Shard.Rule = must(optim.New[float32](optim.External, nil)) })
	p.pushRanks(p.primary, 0, 0, 1, 2)
	for i := range 2 * len(workers) {
		p.offer(p.primary, i/2, 1, i%2, func(h *wire.Header, _ []float32) { h.Phase = 1 })
	}
	p.settle()
	if p.at(p.backup, 2); p.primary.Stats().Aggregates != 2 {
		t.Errorf("%d aggregates, want those of two chunks", p.primary.Stats().Aggregates)
	}
}

// A backup ignores an aggregate of the wrong length, and refuses a header whose values no aggregate can replace.
func TestImpossibleAggregates(t *testing.T) {
	p := newAggregating(t)
	p.tamper = func(e *envelope) bool { return !isAggregate(e) }
	p.pushRanks(p.primary, 0, 0, 1, 2)
	sh := p.backup.Shard()
	for chunk := range uint32(3) {
		sh.HandleAggregate(p.message(wire.Header{Kind: wire.Push, Job: "job", Timeline: 1, Epoch: 2, Chunk: chunk}, make([]byte, 4)), p.now)
	}
	p.at(p.backup, 0)

	p = newAggregating(t, func(c *Config) { c.Shard.Staleness = 1 })
	m := p.message(p.from(0, wire.Push, p.backup), nil)
	m.Withheld = wire.WithheldValues
	if outs := p.backup.Shard().Handle(m, p.now); len(outs) != 1 || outs[0].H.Code != wire.ErrBadShape {
		t.Errorf("a header without values in a job with staleness: %+v", outs)
	}
}

package shard

import (
	"slices"
	"sync"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/layout"
)

// A backup does not need the values of every rank, only their aggregate. So a primary validates a push and withholds its
// values from the stream, and both replicas stage its header. When a chunk has all ranks, the primary aggregates it,
// and the result becomes an input of both replicas. Only that input lets the chunk commit (C5). A promoted backup drops
// the headers that have no aggregate, and the workers push those chunks again, as after any lost message.

// chunkAggregate tracks the aggregate of the one step that a chunk stages.
type chunkAggregate struct {
	state  aggregateState
	msg    *wire.Message // set in the state aggregateHeld
	values []float32     // the payload of msg: all roles that the step needs, one after the other
}

type aggregateState uint8

const (
	aggregateNeedless aggregateState = iota // Every replica has all staged values.
	aggregateOpen                           // Some values are withheld, and some ranks are missing.
	aggregateDue                            // All ranks have pushed, and the primary aggregates their values.
	aggregateHeld                           // Every replica has the aggregate.
)

// lacking reports whether only the primary can compute the chunk's step.
func (a *chunkAggregate) lacking() bool { return a.state == aggregateOpen || a.state == aggregateDue }

// settled reports whether the chunk's contributions are final, so that no push may replace them.
func (a *chunkAggregate) settled() bool { return a.state >= aggregateDue }

func (a *chunkAggregate) drop() {
	if a.msg != nil {
		a.msg.Release()
	}
	*a = chunkAggregate{}
}

// keeps reports whether rank's contribution to step t of chunk ci is staged, and would survive a failover.
func (g *staging) keeps(ci int, t uint64, rank int) bool {
	return !g.aggregates[ci].lacking() && g.has(ci, t, rank)
}

// Aggregate implements [model.StagedAggregates].
func (p *pushed) Aggregate(ci int) []float32 { return p.aggregates[ci].values }

// mayWithhold reports whether an aggregate can replace the values of a push with header h. In the second phase of an
// external optimizer only one rank has values, so that would save nothing.
func (s *Shard) mayWithhold(h *wire.Header) bool {
	ownChunk := s.cfg.Chunks.Lo <= int(h.Chunk) && int(h.Chunk) < s.cfg.Chunks.Hi
	ruleRole := s.in.Index(h.Role) >= 0 && h.Role != role.Embeddings && h.Role != role.Residual
	oneSender := s.spec.External && s.in.PhaseOf(h.Step) > 0
	return h.Kind == wire.Push && ownChunk && ruleRole && !oneSender && protocol.AggregatesByChunk(&s.cfg.Terms, &s.cfg.Update)
}

// Withhold validates the values of m, if it is a push that an aggregate can replace. The result is what the backup must
// know about them. It is [wire.NotWithheld] if the backup needs the whole message, which is so for invalid values.
// Withhold changes no output of the shard.
func (s *Shard) Withhold(m *wire.Message) wire.Withheld {
	if len(m.Tail) == 0 || !s.mayWithhold(&m.Header) {
		return wire.NotWithheld
	}
	if code, _ := s.in.check(m); code != wire.OK {
		return wire.NotWithheld
	}
	e := entry{msg: m}
	s.in.view(&e)
	if s.sameData.nonzero(int(m.Chunk)-s.cfg.Chunks.Lo, &e) {
		return wire.WithheldValues
	}
	return wire.WithheldZeros
}

// advanceAggregate updates the aggregate's state after the push m was staged in chunk ci. When the chunk has all ranks,
// it asks for the aggregate. Both replicas fix the step's scalars at this input, because the aggregate depends on them.
func (s *Shard) advanceAggregate(m *wire.Message, ci int) {
	a := &s.in.aggregates[ci]
	if a.state == aggregateNeedless && m.Withheld != wire.NotWithheld {
		a.state = aggregateOpen
	}
	if a.state != aggregateOpen || !s.hasAllRanks(ci, m.Step) {
		return
	}
	a.state = aggregateDue
	s.log.scalars(round.Step{T: m.Step, Chunks: layout.Range{Lo: ci, Hi: ci + 1}, Rank: round.All})
	h := s.header(wire.Push)
	h.Chunk, h.Step = m.Chunk, m.Step
	s.outs = append(s.outs, Out{Kind: AggregateChunk, H: h})
}

// awaitedAggregate returns the index of the chunk that waits for the aggregate with header h, if one does.
func (s *Shard) awaitedAggregate(h *wire.Header) (ci int, ok bool) {
	ci = int(h.Chunk) - s.cfg.Chunks.Lo
	if s.current(h) != wire.OK || !s.active() || ci < 0 || ci >= s.cfg.Chunks.Len() {
		return 0, false
	}
	return ci, s.in.aggregates[ci].state == aggregateDue && s.closer.Version(ci) == h.Step
}

// aggregateMemory holds the memory of aggregates that were applied.
var aggregateMemory = sync.Pool{New: func() any { return new([]float32) }}

// Aggregate computes the aggregate that an [AggregateChunk] output with header h asks for, as a message for
// [Shard.HandleAggregate]. It returns nil if the shard no longer needs it. A backup must not call it, because it lacks
// the values. The outputs of the previous call stay valid.
func (s *Shard) Aggregate(h wire.Header) *wire.Message {
	ci, ok := s.awaitedAggregate(&h)
	if !ok {
		return nil
	}
	x := aggregateMemory.Get().(*[]float32)
	s.timed(func() { *x = s.model.AppendAggregate((*x)[:0], s.in.of(h.Step), s.model.Scalars(h.Step), ci) })
	h.Count = uint32(len(*x))
	if s.cfg.AggregateEncodingOf(int(h.Chunk)) == wire.BF16 {
		defer aggregateMemory.Put(x)
		return narrowAggregate(h, *x)
	}
	return wire.NewMessage(h, wire.Bytes32(*x), func() { aggregateMemory.Put(x) })
}

// aggregateScratch returns memory for n values, and the function that returns it to the pool.
func aggregateScratch(n int) (values []float32, release func()) {
	x := aggregateMemory.Get().(*[]float32)
	*x = slices.Grow((*x)[:0], n)[:n]
	return *x, func() { aggregateMemory.Put(x) }
}

// narrowAggregate returns a message with the rounded values in bfloat16.
func narrowAggregate(h wire.Header, values []float32) *wire.Message {
	memory, release := aggregateScratch(len(values))
	h.Encoding = wire.BF16
	return wire.NewMessage(h, wire.BF16.Append(wire.Bytes32(memory)[:0], values, nil), release)
}

// widenAggregate releases a message of [narrowAggregate], and returns its values in float32.
func widenAggregate(m *wire.Message) *wire.Message {
	defer m.Release()
	values, release := aggregateScratch(len(m.Tail) / 2)
	wire.BF16.Decode(values, m.Tail, len(values), 0)
	h := m.Header
	h.Encoding = wire.F32
	return wire.NewMessage(h, wire.Bytes32(values), release)
}

// fitsAggregate reports whether m has the encoding and the length of the aggregate of chunk ci.
func (s *Shard) fitsAggregate(m *wire.Message, ci int) bool {
	e := s.cfg.AggregateEncodingOf(int(m.Chunk))
	return m.Encoding == e && len(m.Tail) == e.Bytes(s.model.AggregateLen(m.Step, ci), nil)
}

// HandleAggregate stages the aggregate m from [Shard.Aggregate], and commits what has waited for it. It takes ownership
// of m, which must come from the primary's stream and never from a worker.
func (s *Shard) HandleAggregate(m *wire.Message, now time.Duration) []Out {
	s.outs, s.now = s.outs[:0], now
	ci, ok := s.awaitedAggregate(&m.Header)
	if !ok || !s.fitsAggregate(m, ci) {
		m.Release()
		return s.outs
	}
	if m.Encoding == wire.BF16 {
		m = widenAggregate(m)
	}
	t := m.Step
	s.in.aggregates[ci] = chunkAggregate{aggregateHeld, m, wire.ViewFloat32s(m.Tail)}
	s.preaggregate()
	s.closer.Staged(ci, round.All, t)
	s.settle()
	s.late.count()
	return s.outs
}

// dropWithheld drops the pushes of which a promoted backup has neither the values nor the aggregate.
func (s *Shard) dropWithheld() {
	s.in.each(func(ci, _ int, e *entry) {
		if e.msg.Withheld != wire.NotWithheld && s.in.aggregates[ci].lacking() {
			e.drop()
		}
	})
	for ci := range s.in.aggregates {
		if a := &s.in.aggregates[ci]; a.lacking() {
			a.drop()
		}
	}
	s.early.dropWithheld()
	s.late.fresh = false
}

// dropWithheld drops the buffered pushes that have no values. One of them may already name the backup's new epoch.
func (e *early) dropWithheld() {
	e.messages = slices.DeleteFunc(e.messages, func(m *wire.Message) bool {
		if m.Withheld == wire.NotWithheld {
			return false
		}
		m.Release()
		e.payloads--
		return true
	})
}

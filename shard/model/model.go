// Package model is a shard's part of a model: the newest versions of its parameters, the
// optimizer state, and the pass over memory that takes a step. It reads what the ranks pushed
// span by span through [Staged], and knows nothing of workers, decisions, the log or the time.
//
// Its API may change.
package model

import (
	"slices"

	"tributary/aggregate"
	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
	"tributary/protocol"
)

// Config is what a model is made for. It is read only.
type Config struct {
	protocol.Update
	Layout   *layout.Layout
	Chunks   layout.Range // that it holds
	Seed     uint64
	Ranks    int
	Most     int           // contributions that a step may have, see [optim.Step.Share]
	Sums     bool          // steps need sums over all shards
	Push     wire.Encoding // of what is staged
	Versions int           // that are held at a time
	Steps    int           // whose scalars are
	Older    int           // versions before the newest that checkpoints contain
	Alloc    func(n int) Memory
	// Fragments, if above 1, take turns: a step updates every so many chunks.
	Fragments int
	Shared    bool // it keeps the copy that learners have, see [Model.Shared]
}

// Staged is what the ranks pushed for one step, as it came. Chunks are numbered in the
// shard, ro is the number of a role in [Roles].
type Staged interface {
	// Read returns what a rank pushed for parameters lo to hi−1 of a chunk; nil if it names
	// none of them. What came in fewer bits is decoded, into memory that belongs to the row.
	// ok is false if the rank pushed no numbers for the chunk.
	Read(row, rank, chunk, ro, lo, hi int) (x []float32, ok bool)
	// ReadHalf is Read where ranks push bfloat16.
	ReadHalf(rank, chunk, ro, lo, hi int) []uint16
	// Parts are the stretches, in global parameters, into which the borders of what the
	// ranks name cut a chunk, without those that none names. Nil: each names all of it.
	Parts(chunk int, rows []aggregate.Meta) []layout.Range
	// Sum returns the sum of what the ranks pushed, for parameters lo to hi−1 of the shard;
	// nil if their numbers are there one by one.
	Sum(ro, lo, hi int) []int64
}

// Model is the model of one shard. It is used by one goroutine.
type Model struct {
	cfg Config
	Roles
	state
	timeline  uint64
	steps     []Step // ring by step
	agg       combiner
	work      scratch
	list      sums
	rounded   rounded
	shared    []float32
	nonFinite int // parameter that the update being made turned non-finite; −1: none
}

type scratch struct {
	blocks  []layout.Block
	g       [optim.NumRoles][]float32
	slots   [][]float32
	scratch [][]float32
}

// New allocates a model. It has no values before [Model.Start] or [Model.Restore].
func New(cfg Config) *Model {
	spec := cfg.Rule.Spec()
	m := &Model{cfg: cfg, Roles: RolesOf(spec), state: newState(cfg.Layout, cfg.Chunks, spec, cfg.Versions, cfg.Alloc), steps: make([]Step, cfg.Steps)}
	m.agg = newCombiner(cfg.Agg.Spec(), cfg.Ranks, m.n)
	for r := range m.work.g {
		// The combined gradient of a span stays in the first-level cache, so that
		// decoding, combining and updating are one pass over memory.
		m.work.g[r] = make([]float32, optim.SpanLen)
	}
	return m
}

// Start gives all of it the first values of the job: initial, if it is not nil.
func (m *Model) Start(initial []float32) {
	m.initParams(m.cfg.Seed, initial)
	m.initSlots(m.cfg.Seed)
	m.agg.start()
	m.startShared()
}

// Enter says that versions up to newest belong to a timeline.
func (m *Model) Enter(timeline, newest uint64) {
	m.timeline = timeline
	for v := m.vers.floor; v <= newest; v++ {
		m.vers.claim(timeline, v)
	}
}

// Reset forgets all steps and versions.
func (m *Model) Reset() {
	clear(m.steps)
	m.vers.clear()
	m.rounded.forget()
}

// Range are the global parameters that it holds.
func (m *Model) Range() layout.Range { return layout.Range{Lo: m.lo, Hi: m.lo + m.n} }

// chunk are the global parameters of a chunk.
func (m *Model) chunk(ci int) layout.Range { return m.lay.Chunk(m.first + ci) }

// Has reports whether version v can be read while the newest is another.
func (m *Model) Has(v, newest uint64) bool { return m.vers.has(v, newest) }

// Params is version v of a chunk's parameters.
func (m *Model) Params(ci int, v uint64) []float32 { return m.vers.part(v, m.chunk(ci)) }

// Slot is slot i of the update rule for a chunk; nil if not every parameter has a value.
func (m *Model) Slot(i, ci int) []float32 {
	if i >= len(m.slots) || m.slots[i].data == nil || m.slots[i].at != nil {
		return nil
	}
	r := m.chunk(ci)
	return m.slots[i].data[r.Lo-m.lo : r.Hi-m.lo]
}

// Point returns what can be read beside the parameters, if anything can: the point of
// evaluation, or what clients get.
func (m *Model) Point() (p optim.Point, ok bool) { return m.point, m.eval >= 0 }

// Reference says when that point changes, if it is a shadow that workers get; else it is nil.
func (m *Model) Reference() *optim.Shadowing {
	if m.point != optim.Beside {
		return nil
	}
	return m.spec.Shadow
}

// AppendPoint appends that of a chunk, whose newest version is v: a slot, but for buffers,
// which only a reference has of its own.
func (m *Model) AppendPoint(dst []float32, ci int, v uint64) []float32 {
	if m.Reference() != nil {
		return append(dst, m.Slot(m.eval, ci)...)
	}
	for _, b := range m.lay.Blocks(nil, m.first+ci) {
		x := m.span(m.eval, b.Tensor, b.Lo, b.Hi)
		if x == nil || m.lay.Tensors[b.Tensor].Buffer {
			x = m.vers.part(v, b.Range)
		}
		dst = append(dst, x...)
	}
	return dst
}

// Roles are what a rule asks of ranks.
type Roles struct {
	rule *optim.Spec
	List []optim.Role // all that some step wants
}

// RolesOf are those of a rule.
func RolesOf(spec *optim.Spec) Roles { return Roles{spec, spec.AllRoles()} }

// PhaseOf is which phase of its update step t is.
func (r *Roles) PhaseOf(t uint64) int { return int(t % uint64(len(r.rule.Phases))) }

// UpdateOf is the number of the update, from 1, that step t is a phase of.
func (r *Roles) UpdateOf(t uint64) uint64 { return t/uint64(len(r.rule.Phases)) + 1 }

// Wants reports whether a contribution to step t carries role number ro.
func (r *Roles) Wants(t uint64, ro int) bool {
	return slices.Contains(r.rule.Phases[r.PhaseOf(t)].Needs, r.List[ro]) ||
		r.rule.Optional != nil && slices.Contains(r.rule.Optional(r.UpdateOf(t)), r.List[ro])
}

// Index is the number of a role, −1 if no step wants it.
func (r *Roles) Index(role optim.Role) int { return slices.Index(r.List, role) }

// Lead is the number of the role that the contributions to step t are weighed by.
func (r *Roles) Lead(t uint64) int {
	var wanted []optim.Role
	for ro, role := range r.List {
		if r.Wants(t, ro) {
			wanted = append(wanted, role)
		}
	}
	return r.Index(aggregate.Lead(wanted))
}

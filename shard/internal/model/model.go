// Package model holds one shard's part of a model: the latest versions of its parameters, the optimizer state, and the
// pass over memory that performs a step. It reads the ranks' contributions span by span through [Staged], and knows
// nothing of workers, decisions, the log or the time.
package model

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
)

// Config is the read-only configuration of a [Model].
type Config struct {
	protocol.Update
	Layout   *layout.Layout
	Chunks   layout.Range // the chunks that this shard holds
	Seed     uint64
	Secret   privacy.Key // of the noise in a private job
	Ranks    int
	Bundle   int           // see [protocol.Terms.Bundle]
	Most     int           // maximum number of contributions per step; see [optim.Step.Share]
	Sums     bool          // steps need sums over all shards
	Push     wire.Encoding // encoding of staged contributions
	Versions int           // number of parameter versions kept in memory
	Steps    int           // number of steps whose scalars are kept
	Older    int           // number of previous versions that a checkpoint includes
	Alloc    func(n int) Memory
	// AllocState allocates the other vectors with a value per parameter, as zeros. If it is nil, they are on the heap.
	AllocState   func(n int) []float32
	Preaggregate bool // [Model.Preaggregate] is called for every chunk before the passes of every step
	// Fragments, if above 1, is the number of fragments that steps update in turn. Each step updates every Fragments-th
	// chunk.
	Fragments int
	Shared    bool // keep a separate copy of the parameters as learners know them; see [Model.Shared]

	BundleParts int             // see [protocol.Terms.BundleParts]
	Native      protocol.Native // says which means of bundles and which aggregates are rounded
}

// Staged gives access to the ranks' contributions to one step. Chunk indexes are relative to the shard, and ro is an
// index into [Roles.List].
type Staged interface {
	// Read returns rank's values for parameters lo to hi−1 of a chunk, or nil if a sparse contribution omits them.
	// Compressed values are decoded into a scratch buffer with index row. ok is false if the rank pushed no values for
	// the chunk.
	Read(row, rank, chunk, ro, lo, hi int) (x []float32, ok bool)
	// ReadHalf is like Read, but returns raw bfloat16 values, for jobs that push in that encoding.
	ReadHalf(rank, chunk, ro, lo, hi int) []uint16
	// Parts splits a chunk at the boundaries of all row-sparse contributions, and returns the global parameter ranges
	// that some rank covers. It returns nil if all contributions are dense.
	Parts(chunk int, rows []aggregate.Meta) []layout.Range
	// Sum returns the accumulated fixed-point sum of the contributions for the shard's parameters lo to hi−1, or nil if
	// contributions are kept individually.
	Sum(ro, lo, hi int) []int64
}

// Model holds the parameters and optimizer state of one shard. It must be used by only one goroutine.
type Model struct {
	cfg Config
	Roles
	state
	timeline   uint64
	steps      []Step               // ring by step
	ahead      map[uint64][]float64 // by version: the model-wide state of chunks that were restored ahead; see ahead.go
	agg        combiner
	work       scratch
	list       sums
	rounded    rounded
	previews   previews
	counts     counts
	shared     []float32
	aggregates [][]float32 // by role index: the results of Preaggregate
	nonFinite  int         // first parameter that the current update made non-finite, or −1
}

type scratch struct {
	blocks  []layout.Block
	g       [optim.NumRoles][]float32
	slots   [][]float32
	scratch [][]float32
	clamped []float32 // one span of parameters
}

// New allocates a model. It has no values before [Model.Start] or [Model.Restore].
func New(cfg Config) *Model {
	spec := cfg.Rule.Spec()
	if cfg.AllocState == nil {
		cfg.AllocState = func(n int) []float32 { return make([]float32, n) }
	}
	m := &Model{cfg: cfg, Roles: RolesOf(spec), steps: make([]Step, cfg.Steps)}
	m.state = newState(cfg.Layout, cfg.Chunks, spec, cfg.Versions, cfg.Alloc, cfg.AllocState)
	m.counts.missed = map[int]uint64{}
	m.agg = newCombiner(cfg.Agg.Spec(), cfg.Ranks, m.n)
	for r := range m.work.g {
		// The combined gradient of a span stays in the first-level cache, so that
		// decoding, combining and updating are one pass over memory.
		m.work.g[r] = make([]float32, optim.SpanLen)
	}
	return m
}

// Start initializes the parameters, the optimizer state and the aggregation state for a new job. The parameters come
// from initial or, if it is nil, from the seed.
func (m *Model) Start(initial []float32) {
	m.initParams(m.cfg.Seed, initial)
	m.initSlots(m.cfg.Seed, false)
	m.agg.start()
	clear(m.counts.missed)
	m.startShared()
}

// Enter sets the model's timeline, and tags the stored versions up to newest with it for readers of shared memory.
func (m *Model) Enter(timeline, newest uint64) {
	m.timeline = timeline
	for v := m.vers.floor; v <= newest; v++ {
		m.vers.claim(timeline, v)
	}
}

// Reset discards the scalars of all steps and invalidates all parameter versions.
func (m *Model) Reset() {
	clear(m.steps)
	m.ahead = nil
	m.previews = previews{}
	m.vers.clear()
	m.rounded.forget()
}

// Range returns the range of global parameter indexes that the model holds.
func (m *Model) Range() layout.Range { return layout.Range{Lo: m.lo, Hi: m.lo + m.n} }

// chunk returns the global parameter range of the shard's chunk ci.
func (m *Model) chunk(ci int) layout.Range { return m.lay.Chunk(m.first + ci) }

// Has reports whether parameter version v is still in memory, given that newest is the latest version.
func (m *Model) Has(v, newest uint64) bool { return m.vers.has(v, newest) }

// Params returns version v of the parameters of chunk ci, without copying them.
func (m *Model) Params(ci int, v uint64) []float32 { return m.vers.part(v, m.chunk(ci)) }

// Slot returns optimizer state tensor i for chunk ci, or nil if that tensor does not have a value for every parameter.
// In a job that counts by tensor, the index after the rule's slots gives the updates that each parameter has missed.
func (m *Model) Slot(i, ci int) []float32 {
	if i == len(m.slots) && m.cfg.CountsByTensor {
		return m.missedOf(ci)
	}
	if i >= len(m.slots) || m.slots[i].data == nil || m.slots[i].at != nil {
		return nil
	}
	r := m.chunk(ci)
	return m.slots[i].data[r.Lo-m.lo : r.Hi-m.lo]
}

// Point returns which extra vector workers can pull besides the parameters: the evaluation parameters, or the reference
// values that clients need. ok is false if the rule has neither.
func (m *Model) Point() (p optim.Point, ok bool) { return m.point, m.eval >= 0 }

// Reference returns the update schedule of the shadow (a lagging copy of the parameters) if workers pull it as their
// reference, and nil otherwise.
func (m *Model) Reference() *optim.Shadowing {
	if m.point != optim.Beside {
		return nil
	}
	return m.spec.Shadow
}

// AppendPoint appends chunk ci of the extra vector that [Model.Point] names to dst. The values come from the optimizer
// state. Buffers come from the newest version v of the parameters, unless the vector is a reference with its own
// buffers.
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

// Roles lists the kinds of tensor, such as gradients, that an update rule needs ranks to push.
type Roles struct {
	rule *optim.Spec
	List []optim.Role // every role that some step needs
}

// RolesOf returns the roles that the update rule with the given spec needs.
func RolesOf(spec *optim.Spec) Roles { return Roles{spec, spec.AllRoles()} }

// PhaseOf returns the index of step t among the phases of its update.
func (r *Roles) PhaseOf(t uint64) int { return int(t % uint64(len(r.rule.Phases))) }

// UpdateOf returns the number of the update that step t belongs to, counting from 1.
func (r *Roles) UpdateOf(t uint64) uint64 { return t/uint64(len(r.rule.Phases)) + 1 }

// Wants reports whether contributions to step t must include the role r.List[ro].
func (r *Roles) Wants(t uint64, ro int) bool {
	return slices.Contains(r.rule.Phases[r.PhaseOf(t)].Needs, r.List[ro]) ||
		r.rule.Optional != nil && slices.Contains(r.rule.Optional(r.UpdateOf(t)), r.List[ro])
}

// Index returns the index of role in r.List, or −1 if no step needs it.
func (r *Roles) Index(role optim.Role) int { return slices.Index(r.List, role) }

// Lead returns the index of the role from which the aggregation weights of step t are computed.
func (r *Roles) Lead(t uint64) int {
	var wanted []optim.Role
	for ro, role := range r.List {
		if r.Wants(t, ro) {
			wanted = append(wanted, role)
		}
	}
	return r.Index(aggregate.Lead(wanted))
}

package plan

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
)

const (
	// inFlight limits the bytes that all ranks together may have in flight to one server. It is well below the backlog
	// at which a broker drops a connection.
	inFlight   = 64 << 20
	maxCredits = 8
	// maxQueue limits the messages that all ranks together may have in flight to one shard, although each rank may
	// always have one. It is half of a subscription's queue.
	maxQueue = 2048
	bytesF32 = 4
)

// Memory is an upper bound on the bytes that one server holds for a job, by purpose. It excludes what every job needs:
// two versions of the parameters and the optimizer state.
type Memory struct {
	Staged int64 // contributions that wait to be applied
	Tables int64 // their index, with an entry per chunk, step, rank and role
	Older  int64 // additional parameter versions, for staleness and some rules
	Slots  int64 // state vectors of the aggregation rule
	Sums   int64 // partial sums that shards exchange for reductions
	Copies int64 // reduced-precision copies of the parameters for workers
	Held   int64 // error-feedback residuals that wait for a checkpoint
	States int64 // the states of federated clients or of nodes, and the large states of ranks
	Added  int64 // running sums of the accepted contributions

	Aggregate int64 // the aggregate of a step's gradients, which waits for sums over shards
	Rows      int64 // gradients of the rows of embedding tables that wait to be applied
}

// Sum returns the total of all parts in bytes, or math.MaxInt64 if it overflows.
func (m *Memory) Sum() int64 {
	n := int64(0)
	for _, x := range []int64{m.Staged, m.Tables, m.Older, m.Slots, m.Sums, m.Copies, m.Held, m.States, m.Added, m.Aggregate, m.Rows} {
		if n > math.MaxInt64-x {
			return math.MaxInt64
		}
		n += x
	}
	return n
}

// String lists the sizes of the parts for messages, and omits optional parts that are zero.
func (m *Memory) String() string { return m.describe("clients") }

// describe implements String. owners names the participants that keep states on the servers.
func (m *Memory) describe(owners string) string {
	parts := []string{fmt.Sprintf("%v of gradients", job.Bytes(m.Staged)), fmt.Sprintf("%v of tables for them", job.Bytes(m.Tables))}
	if m.Older > 0 {
		parts = append(parts, fmt.Sprintf("%v of older parameters", job.Bytes(m.Older)))
	}
	if m.Slots > 0 {
		parts = append(parts, fmt.Sprintf("%v that the aggregation keeps", job.Bytes(m.Slots)))
	}
	if m.Sums > 0 {
		parts = append(parts, fmt.Sprintf("%v of sums over shards", job.Bytes(m.Sums)))
	}
	if m.Copies > 0 {
		parts = append(parts, fmt.Sprintf("%v of rounded parameters", job.Bytes(m.Copies)))
	}
	if m.Held > 0 {
		parts = append(parts, fmt.Sprintf("%v of error-feedback residuals, at checkpoints", job.Bytes(m.Held)))
	}
	if m.States > 0 {
		parts = append(parts, fmt.Sprintf("%v of %s' states", job.Bytes(m.States), owners))
	}
	if m.Added > 0 {
		parts = append(parts, fmt.Sprintf("%v of running sums of accepted updates", job.Bytes(m.Added)))
	}
	if m.Aggregate > 0 {
		parts = append(parts, fmt.Sprintf("%v of aggregated gradients", job.Bytes(m.Aggregate)))
	}
	if m.Rows > 0 {
		parts = append(parts, fmt.Sprintf("%v of gradients of rows", job.Bytes(m.Rows)))
	}
	return strings.Join(parts[:len(parts)-1], ", ") + " and " + parts[len(parts)-1]
}

// product multiplies its factors. On overflow it returns math.MaxInt64, which exceeds every budget.
func product(factors ...int64) int64 {
	n := int64(1)
	for _, f := range factors {
		if f > 0 && n > math.MaxInt64/f {
			return math.MaxInt64
		}
		n *= f
	}
	return n
}

func (p *Pipeline) memoryOf() Memory {
	rule, servers := p.Rule.Spec(), int64(p.perServer())
	m := Memory{
		Staged: product(int64(p.Ranks), p.depth(), servers, int64(p.stagedChunks()), p.stagedBytes()),
		Tables: product(int64(p.Ranks), p.depth(), servers, int64(p.chunksPerShard()), int64(len(rule.AllRoles())), protocol.EntryBytes),
		Rows:   product(int64(p.Ranks), p.depth(), servers, int64(p.stagedChunks()), p.rowPushBytes()),
	}
	if more := protocol.Versions(p.Closing, p.Spec.Staleness, rule) - 2; more > 0 {
		m.Older = product(int64(more), servers, int64(p.chunksPerShard()), int64(p.Layout.ChunkLen), bytesF32)
	}
	if n := p.Agg.Spec().SlotVectors(p.Ranks); n > 0 {
		m.Slots = product(int64(n), servers, int64(p.chunksPerShard()), int64(p.Layout.ChunkLen), bytesF32)
	}
	if p.Closing.Sums {
		m.Sums = product(servers, listBytes(p.Layout, p.Shards, rule, p.Agg.Spec(), p.Ranks))
	}
	whole := product(servers, int64(p.chunksPerShard()), int64(p.Layout.ChunkLen)) // parameters
	if e := encoding(p.Spec.Encoding.Pull); e != wire.F32 {
		m.Copies = product(int64(protocol.Versions(p.Closing, p.Spec.Staleness, rule)), whole, int64(e.Bytes(1, nil)))
	}
	if p.Native.Pulls {
		m.Copies = product(int64(protocol.Versions(p.Closing, p.Spec.Staleness, rule)), min(whole, p.narrow), bytesBF16)
	}
	if p.SecureSum != nil {
		m.Added = product(whole, 8)
	}
	if p.Preaggregate || p.PreviewNorm > 0 {
		m.Aggregate = product(int64(len(rule.AllRoles())), whole, bytesF32)
	}
	if p.Spec.Encoding.Feedback() {
		m.Held = product(int64(p.Ranks), whole, 2*bytesF32) // staged, and copied
	}
	if p.Spec.KeepsClients() { // the states of all clients, and the new states of one round
		m.States = product(int64(p.Spec.Federated.Clients+p.Ranks), int64(p.Layout.P), bytesF32) / int64(p.Servers)
	}
	if p.Network != nil { // the states of the previous, the open and the next step
		m.States = product(3*int64(p.Ranks), int64(p.Network.StateLen), bytesF32) / int64(p.Servers)
	}
	if n := p.largeState; n > 0 {
		m.States = product(p.stateCopies(), n)
	}
	return m
}

// Early reports whether servers can accumulate the job's contributions in arrival order. This requires weights that are
// known in advance, and no buffer tensors whose values must be merged one by one.
func (p *Pipeline) Early() bool {
	if p.SecureSum != nil {
		return true
	}
	return p.Agg.Spec().Early() && !slices.ContainsFunc(p.Layout.Tensors, func(t layout.Tensor) bool { return t.Buffer && !t.Merge.Fixed() })
}

// addEarly makes servers accumulate client updates as they arrive, and limits how many clients may push at once to fit
// the memory budget. It reserves room for twice that number, because new pushes may arrive before a shard learns that
// earlier ones were accepted. At least one client is always admitted, even beyond the budget.
func (p *Pipeline) addEarly() {
	m, one := &p.Memory, p.Memory.Staged/int64(p.Ranks)
	m.Added = product(int64(p.perServer()), int64(p.chunksPerShard()), int64(p.Layout.ChunkLen), int64(len(p.Rule.Spec().AllRoles())), 8)
	m.Staged = 0
	p.Tickets = int(min(int64(p.Ranks), max(1, (int64(p.Spec.MemoryBudget)-m.Sum())/max(1, 2*one))))
	m.Staged = product(int64(min(2*p.Tickets, p.Ranks)), one)
}

// CanPreaggregate reports whether servers can aggregate each chunk of a step before its global sums are known. The step
// must include every rank, with dense contributions, and the aggregation must need neither sums nor state of its own.
func (p *Pipeline) CanPreaggregate() bool {
	agg := p.Agg.Spec()
	return p.Closing.Who == round.Everybody && p.Closing.Sums && p.Dense && agg.Streams() && len(agg.Slots) == 0
}

// preaggregates reports whether servers can aggregate chunks early, and save memory by it.
func (p *Pipeline) preaggregates() bool {
	if !p.CanPreaggregate() {
		return false
	}
	q := *p
	q.Preaggregate = true
	with, without := q.memoryOf(), p.memoryOf()
	return with.Sum() < without.Sum()
}

// perServer is the largest number of shards that one server gets.
func (p *Pipeline) perServer() int { return (p.Shards + p.Servers - 1) / p.Servers }

// depth returns how many steps of one rank may be in flight. Each step has its own flow-control window, because with a
// shared window a step could wait for credit that only its own completion returns.
func (p *Pipeline) depth() int64 { return int64(max(p.Spec.Staleness, 0) + 1) }

// chunkBytes is the size of a full chunk in all roles that are pushed.
func (p *Pipeline) chunkBytes() int64 {
	return int64(pushEncoding(p.Spec).Bytes(p.Layout.ChunkLen, p.how())) * int64(len(p.Rule.Spec().AllRoles()))
}

// stagedBytes returns the most bytes that a full chunk occupies, over all roles, while it waits on a shard. Sparse
// pushes can need more than dense ones.
func (p *Pipeline) stagedBytes() int64 {
	if !p.Dense {
		return int64(p.Layout.ChunkLen) * protocol.RowsBytes
	}
	if p.Spec.HasBundles() { // The ranks of a divided bundle are not compressed.
		return int64(p.Layout.ChunkLen) * bytesF32 * int64(len(p.Rule.Spec().AllRoles()))
	}
	return p.chunkBytes()
}

// window returns the flow-control window: how many chunks of one rank and step may be in flight to a shard. Unless the
// job sets it, it keeps the bytes in flight to a server below inFlight and below half of the job's memory budget.
func (p *Pipeline) window() int {
	if p.Spec.Window > 0 {
		return p.Spec.Window
	}
	senders := int64(p.Ranks) * p.depth()
	n := min(inFlight, int64(p.Spec.MemoryBudget)/2) / ((p.chunkBytes() + p.besideBytes()) * senders * int64(p.perServer()))
	if rows := p.rowPushBytes(); rows > 0 { // Pushes rarely have that many rows, so only the budget allows for them.
		n = min(n, int64(p.Spec.MemoryBudget)/2/((p.stagedBytes()+rows)*senders*int64(p.perServer())))
	}
	return int(max(1, min(n, maxCredits, maxQueue/senders)))
}

// BundleWindow returns the window for a new job with bundles, in which each bundle counts as one sender. The pushes of
// divided bundles must still fit half of the memory budget. A stored job keeps its window, which fits its budget.
func (p *Pipeline) BundleWindow() int {
	ranks := int64(p.Ranks) * p.depth()
	bundles := ranks / int64(max(1, p.Bundle))
	flying := inFlight / (p.chunkBytes() * bundles * int64(p.perServer()))
	staged := int64(p.Spec.MemoryBudget) / 2 / (p.stagedBytes() * ranks * int64(p.perServer()))
	return max(p.Window, int(min(flying, staged, maxCredits, maxQueue/ranks)))
}

// InFlight returns the most bytes of contributions that can be in flight to shard k if workers respect their
// flow-control windows.
func (p *Pipeline) InFlight(k int) int64 {
	return product(p.inflowBytes(), int64(min(p.Window, p.Layout.Shards(p.Shards)[k].Len())))
}

// inflowBytes returns the most bytes that can be in flight to a shard for each chunk in a window.
func (p *Pipeline) inflowBytes() int64 {
	rows := p.rowPushBytes()
	if rows > 0 {
		rows = int64(p.RowLimit.Bytes())
	}
	return product(int64(p.Ranks), p.depth(), p.stagedBytes()+p.besideBytes()+rows)
}

// stagedChunks is how many chunks of one rank and step a shard may hold: all
// of them unless chunks are applied or aggregated as they come.
func (p *Pipeline) stagedChunks() int {
	if !p.Closing.Atomic() || p.Preaggregate {
		return min(p.chunksPerShard(), p.Window)
	}
	return p.chunksPerShard()
}

// chunksPerShard is how many chunks a shard has at most.
func (p *Pipeline) chunksPerShard() int { return (p.Layout.Chunks() + p.Shards - 1) / p.Shards }

func (p *Pipeline) overBudget() string {
	if text := p.statesOverBudget(); text != "" {
		return text
	}
	if p.Memory.Slots > int64(p.Spec.MemoryBudget) {
		n := p.Agg.Spec().SlotVectors(p.Ranks)
		return fmt.Sprintf("%s keeps %d vectors × %d parameters × %d bytes = %v, of which one server of %d holds %v: that exceeds the budget of %v: use more servers, fewer ranks, another aggregation or a larger budget",
			p.Spec.Aggregate.Name(), n, p.Layout.P, bytesF32, job.Bytes(product(int64(n), int64(p.Layout.P), bytesF32)),
			p.Servers, job.Bytes(p.Memory.Slots), p.Spec.MemoryBudget)
	}
	return fmt.Sprintf("%d ranks × %d steps × %d shards per server × %d chunks × %v make %v; that is %v on one server and exceeds the budget of %v: use more servers, fewer ranks, longer chunks or a larger budget",
		p.Ranks, p.depth(), p.perServer(), p.stagedChunks(), job.Bytes(p.stagedBytes()), &p.Memory, job.Bytes(p.Memory.Sum()), p.Spec.MemoryBudget)
}

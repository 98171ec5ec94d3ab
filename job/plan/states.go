package plan

import (
	"fmt"
	"math"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job"
)

// States within [protocol.MaxStateBytes] always fit, and count against memory_budget only for federated clients and
// nodes. Larger states count with every copy that a server keeps. All ranks have an equal share of the room that the
// budget leaves, so whether a state fits depends neither on timing nor on the number of shards.

// stateCopies returns the most states that one server keeps at a time.
func (p *Pipeline) stateCopies() int64 {
	perServer := func(n int) int64 { return int64((n + p.Servers - 1) / p.Servers) }
	if p.Clients > 0 { // Each client has a state, and a second one if it takes part in the open or the previous round.
		return perServer(p.Clients) + min(2*int64(p.Ranks), 2*perServer(p.Clients))
	}
	return perServer(p.Ranks) * (2*p.depth() + 1) // the states before, at and after the open steps
}

// largeStatesInCheckpoint returns the bytes that states of a known, large length take in a checkpoint.
func (p *Pipeline) largeStatesInCheckpoint() int64 {
	return product(int64(max(p.Ranks, p.Clients)), p.largeState)
}

// stateBudget returns the part of the job's memory budget that is left for states. It needs p.Memory.
func (p *Pipeline) stateBudget() protocol.StateBudget {
	if !p.RankState {
		return protocol.StateBudget{}
	}
	beside := p.Memory
	beside.States = 0
	if p.Native.Pulls { // A state that fits the budget with float32 must not halt the job under this default.
		beside.Copies = 0
	}
	budget := int64(p.Spec.MemoryBudget)
	return protocol.StateBudget{Total: budget, Room: max(0, budget-beside.Sum()), Copies: p.stateCopies(), Beside: p.mostBesideStates()}
}

// mostBesideStates returns the memory that the job uses apart from states under a budget that does not limit its windows.
func (p *Pipeline) mostBesideStates() int64 {
	q, spec := *p, *p.Spec
	spec.MemoryBudget = math.MaxInt64
	q.Spec = &spec
	q.Window = q.window()
	m := q.memoryOf()
	m.States = 0
	m.Added = p.Memory.Added
	return m.Sum()
}

// explainStates returns the arithmetic by which states of n bytes exceed budget b, and what to do about it.
func explainStates(b protocol.StateBudget, n int64) string {
	all := product(b.Copies, n)
	text := fmt.Sprintf("one server keeps up to %d states, over all ranks and versions: %d × %s make %s, and memory_budget (%v) leaves %s for them: ",
		b.Copies, b.Copies, mebibytes(n), mebibytes(all), job.Bytes(b.Total), mebibytes(b.Room))
	const unit = 1 << 20
	if needed := (&Memory{States: all, Staged: b.Beside}).Sum(); needed < math.MaxInt64-unit {
		text += fmt.Sprintf("raise memory_budget to %v, or ", job.Bytes((needed/unit+1)*unit))
	}
	return text + "make the state smaller"
}

// mebibytes formats n bytes in the unit of budgets, and more exactly than [Rounded], so that products can be checked.
func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// statesOverBudget explains that the job's states of a known length exceed its budget, or returns "" if they are small.
func (p *Pipeline) statesOverBudget() string {
	n := p.largeState
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("each %s has a state of %s; %s", p.stateOwner(), mebibytes(n), explainStates(p.stateBudget(), n))
}

// stateOwner returns the word for the participants that keep states.
func (p *Pipeline) stateOwner() string {
	switch {
	case p.Network != nil:
		return "node"
	case p.Spec.IsFederated():
		return "client"
	}
	return "rank"
}

// CheckStateLen returns an error that wraps [wire.ErrTooLarge] if a rank's state of n bytes exceeds its share of the
// job's memory budget.
func (p *Worker) CheckStateLen(n int64) error {
	if n <= p.States.Limit() {
		return nil
	}
	return fmt.Errorf("its state of %s is %w: %s", mebibytes(n), wire.ErrTooLarge, explainStates(p.States, n))
}

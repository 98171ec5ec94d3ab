package federated

import (
	"fmt"
	"runtime"
	"strings"

	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/worker"
)

// Memory is an estimate of the memory that a simulated federated run needs, in bytes. It does not grow with the job's
// total number of clients or rounds.
type Memory struct {
	Data   int64 // the training and test examples
	Round  int64 // the updates of the clients that are used in a round, or their running sums
	Server int64 // the parameters, the optimizer state, and the older parameters on which late clients still train
	Disk   int64 // the disk space for the clients' states, if they keep any
}

// MemoryOf estimates the memory that a simulation of the task needs.
func MemoryOf(task *worker.Task) (m Memory, err error) {
	rec, err := task.Record()
	if err != nil {
		return m, err
	}
	p, err := plan.CompileAlone(rec)
	if err != nil {
		return m, err
	}
	o, err := p.Spec.LocalWork()
	if err != nil {
		return m, err
	}
	vector, copies := int64(4*p.Layout.P), int64(4) // the trained, sent and served parameters, and the aggregate
	for i := range p.Rule.Spec().Slots {
		if p.Rule.Spec().Slots[i].Elements() {
			copies++
		}
	}
	if c := &p.Spec.Closing; c.Late == job.LateCounts {
		copies += int64(min(c.MaxLag, p.Spec.Federated.Rounds))
	}
	m = Memory{Data: 4 * int64(len(task.Train.X)+len(task.Test.X)), Server: vector * copies}
	round, cores := newRoundMemory(p, &o), runtime.GOMAXPROCS(0)
	if m.Round = int64(round.kept()); round.adds(cores, true) {
		m.Round = int64(round.added(cores))
	}
	if o.Keeps() {
		m.Disk = 2 * vector * int64(p.Spec.Federated.Clients)
	}
	return m, nil
}

// smallRound is the size below which a round keeps its updates although it could add them.
const smallRound = 64 << 20

// roundMemory decides whether a run keeps the updates of a round, or adds them to running sums.
type roundMemory struct {
	clients int       // the number of updates in a round
	client  job.Bytes // the vectors of one client
	sums    job.Bytes // the running sums, and the values of all clients' buffers
	budget  job.Bytes
	canAdd  bool // The aggregation needs no update after it has been added.
}

func newRoundMemory(p *plan.Pipeline, o *fedopt.LocalWork) roundMemory {
	m := roundMemory{clients: p.Spec.Federated.Trained(), budget: p.Spec.MemoryBudget, canAdd: aggregate.CanAdd(p.Agg)}
	m.client = 4 * job.Bytes(p.Layout.P) * job.Bytes(vectors(o))
	m.sums = 8 * job.Bytes(p.Layout.P) * job.Bytes(len(rolesOf(o)))
	for _, buffer := range layout.Parts(p.Layout.Tensors, true) {
		m.sums += 4 * job.Bytes(buffer.Len()) * job.Bytes(m.clients)
	}
	return m
}

// kept returns the size of a round that keeps its updates.
func (m *roundMemory) kept() job.Bytes { return job.Bytes(m.clients) * m.client }

// added returns the size of a round that adds its updates on the given number of cores.
func (m *roundMemory) added(cores int) job.Bytes {
	return m.sums + job.Bytes(min(cores, m.clients))*m.client
}

func (m *roundMemory) canKeep() bool { return m.kept() <= m.budget }

// adds reports whether a run adds its updates. A round with a very large element has to be repeated then, so a run
// whose clients are not repeatable keeps their updates if it can.
func (m *roundMemory) adds(cores int, repeatable bool) bool {
	if !m.canKeep() {
		return m.canAdd
	}
	return m.canAdd && repeatable && m.kept() >= smallRound && m.added(cores) < m.kept()
}

// check returns an error if a round fits the budget in neither way. The answer does not depend on the number of cores.
func (m *roundMemory) check() error {
	switch {
	case m.canKeep() || m.canAdd && m.sums <= m.budget:
		return nil
	case m.canAdd && m.sums < m.kept():
		return fmt.Errorf("the running sums of a round take %v, and memory_budget is %v: want a larger budget", m.sums, m.budget)
	}
	return m.overBudget()
}

func (m *roundMemory) overBudget() error {
	return fmt.Errorf("the deltas of the %d clients of a round take %v, and memory_budget is %v: want a smaller federated.fraction_train or a larger budget", m.clients, m.kept(), m.budget)
}

// vectors returns how many model-sized vectors one client needs.
func vectors(o *fedopt.LocalWork) int {
	n := 1
	if _, ok := o.Extra(); ok {
		n++
	}
	if o.Keeps() {
		n += 2 // the client's state before and after the round
	}
	return n
}

// String lists the parts of the estimate in megabytes.
func (m Memory) String() string {
	mb := func(n int64) string { return fmt.Sprintf("%.3g MB", float64(n)/1e6) }
	parts := []string{mb(m.Data) + " of examples", mb(m.Round) + " for the clients of a round", mb(m.Server) + " for the server"}
	if m.Disk > 0 {
		parts = append(parts, "on disk up to "+mb(m.Disk)+" for the states of clients")
	}
	return strings.Join(parts, ", ")
}

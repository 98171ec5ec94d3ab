package plan

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job"
)

const (
	scaffoldJob = "{optimizer: {rule: scaffold}, federated: {clients: 6, rounds: 4, fraction_train: 0.5}}"
	swarmJob    = "estimate: {rule: consensus, hyper: {particles: 16, batch: 4}}"
	rolloutJob  = "{world: {name: cartpole, games: 64, steps: 512}, objective: {rule: ppo}}"
	memoryJob   = "objective: {rule: aldr}"
)

// statesRecord returns the record of a job with a built-in model, as a server reads it.
func statesRecord(t *testing.T, file string, params, examples int) *job.Record {
	t.Helper()
	rec := nodesRecord(t, file, params)
	rec.Data = &job.DataRecord{Train: examples}
	rec.Resolve()
	encoded, err := rec.Encode()
	if err == nil {
		rec, err = job.DecodeRecord(encoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	rec.Spec = rec.ResolvedSpec()
	return rec
}

// Only jobs whose states are known to exceed one message count them against the budget.
func TestLargeStatesOfBuiltInWorkloads(t *testing.T) {
	for _, c := range []struct {
		file             string
		params, examples int
		least, copies    int64 // bytes of a state, or 0 if it is small; states on the server
	}{
		{scaffoldJob, 262144, 100, 0, 0},
		{scaffoldJob, 262145, 100, 4 * 262145, 6 + 2*3},
		{swarmJob, 1000, 100, 0, 0},
		{swarmJob, 20000, 100, 4 * 17 * 20000, 3 * 2},
		{rolloutJob, 1000, 100, 4 * 64 * 512, 3 * 2},
		{memoryJob, 1000, 262144, 0, 0},
		{memoryJob, 1000, 262145, 4 * 262145, 3 * 2},
	} {
		rec := statesRecord(t, c.file, c.params, c.examples)
		p, err := Compile(rec)
		if err != nil {
			t.Fatalf("%s: %v", c.file, err)
		}
		n, large := rec.LargeStateBytes(), c.least > 0
		if n < c.least || (n > 0) != large {
			t.Errorf("%+v: states of %d bytes", c, n)
		}
		if large && (p.Memory.States != c.copies*n || p.States.Limit() < n) {
			t.Errorf("%+v: %d bytes for states of %d, and a limit of %d", c, p.Memory.States, n, p.States.Limit())
		}
	}
}

var suggestedBudget = regexp.MustCompile(`raise memory_budget to (\w+)`)

// followAdvice sets the budget that err suggests.
func followAdvice(t *testing.T, rec *job.Record, err error) *Pipeline {
	t.Helper()
	if err := rec.Spec.MemoryBudget.UnmarshalText([]byte(suggestedBudget.FindStringSubmatch(err.Error())[1])); err != nil {
		t.Fatal(err)
	}
	p, err := Compile(rec)
	if err != nil {
		t.Fatalf("with the suggested budget: %v", err)
	}
	return p
}

func TestKnownStatesOverTheBudget(t *testing.T) {
	rec := statesRecord(t, swarmJob, 10_000_000, 100)
	_, err := Compile(rec)
	if err == nil || !strings.Contains(err.Error(), "each rank has a state of 648.5 MiB") || !strings.Contains(err.Error(), "6 × 648.5 MiB make 3891.0 MiB, and memory_budget (2GiB) leaves") {
		t.Fatalf("got %v", err)
	}
	followAdvice(t, rec, err)
}

func TestStatesOfUnknownLength(t *testing.T) {
	const file = "{model: {kind: tensors, tensors: [{name: w, shape: [4000000]}]}, data: {name: none}, rank_state: true, staleness: 1, memory_budget: 256MiB}"
	rec := statesRecord(t, file, 0, 0)
	p, err := Compile(rec)
	if err != nil || p.Memory.States != 0 {
		t.Fatalf("states are counted, or %v", err)
	}
	limit := (256<<20 - p.Memory.Sum()) / (2 * 5) // ranks and versions
	if err := p.Worker().CheckStateLen(limit); err != nil {
		t.Error(err)
	}
	if err := p.Worker().CheckStateLen(limit + 1); !errors.Is(err, wire.ErrTooLarge) {
		t.Errorf("above the limit: %v", err)
	}
	if err := followAdvice(t, rec, p.Worker().CheckStateLen(5<<30)).Worker().CheckStateLen(5 << 30); err != nil {
		t.Error(err)
	}
	if got := (protocol.StateBudget{Copies: 4096}).Limit(); got != protocol.MaxStateBytes {
		t.Errorf("without room, the limit is %d: want what fits one message", got)
	}
}

package faults

import (
	"context"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/test/tier"
)

// number returns the value of an environment variable, or n if it is not set.
func number(t *testing.T, name string, n uint64) uint64 {
	s := os.Getenv(name)
	if s == "" {
		return n
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s=%q: %v", name, s, err)
	}
	return n
}

// TestSeeds runs a hundred schedules, and as a long test more, until every kind of fault has occurred. None may violate
// a guarantee. FAULT_FROM and FAULT_SEEDS choose other seeds.
func TestSeeds(t *testing.T) {
	seeds := 100
	if testing.Short() {
		seeds = 20
	}
	n := number(t, "FAULT_SEEDS", uint64(seeds))
	next := number(t, "FAULT_FROM", 1)
	var total Counts
	runSeeds := func(n uint64) {
		sum := Range(t.Context(), next, n, 0, func(r Result) {
			if r.Seed != next {
				t.Errorf("seed %d when %d was due", r.Seed, next)
			}
			next = r.Seed + 1
			if !r.OK {
				t.Errorf("seed %d: %s\n\t%s\n\treplay: %s", r.Seed, r.Plan, r.Fault, r.Replay)
			}
		})
		if sum.Seeds != n {
			t.Errorf("%d seeds run, want %d", sum.Seeds, n)
		}
		total.add(&sum.Counts)
	}
	runSeeds(n)
	for ; tier.IsLong() && n >= 100 && len(missingEvents(total)) > 0; n += 20 { // The rarest events need hundreds.
		if n >= 1000 {
			t.Fatalf("in %d seeds never once: %v", n, missingEvents(total))
		}
		runSeeds(20)
	}
	t.Logf("%d seeds: %+v", n, total)
}

// missingEvents returns the names of the counts that are 0. It leaves out three rare events, which TestLapses,
// TestApplicationsHang and TestAllSites require.
func missingEvents(c Counts) (names []string) {
	counts := reflect.ValueOf(c)
	for i := range counts.NumField() {
		if name := counts.Type().Field(i).Name; counts.Field(i).IsZero() && !slices.Contains([]string{"Retrained", "StepTimeouts", "SiteHalts"}, name) {
			names = append(names, name)
		}
	}
	return names
}

// The seeds of make faults cover every kind of job.
func TestPlans(t *testing.T) {
	have := map[string]bool{}
	for seed := range uint64(2000) {
		p := NewPlan(seed + 1)
		have[p.Closing.String()] = true
		have["pushed in "+string(p.Push)], have["handed out in "+string(p.Pull)] = true, true
		have["sparse"] = have["sparse"] || p.Sparse
		have[p.Rule], have[p.Aggregate.Rule] = true, true
		have["clipped before"] = have["clipped before"] || p.Aggregate.Clip > 0
		have[string(p.OnLoss)] = true
		for what, on := range map[string]bool{"late workers": p.Late > 0, "pinned": p.Pinned, "not pinned": p.Staleness > 0 && !p.Pinned,
			"rank states": p.RankState, "no recomputing": !p.Recompute, "nulls": p.Nulls > 0, "a stop": p.Stop > 0, "a resumption": p.Resume, "broadcast": p.Broadcast, "given first": p.First,
			"atomic with staleness": p.Staleness > 0 && p.Closing.String() != "streaming", "not exact": !p.Exact(),
			"bundles": p.Bundle > 0, "hangs": p.Faults.Hang > 0, "learners": p.DiLoCo.Fragments > 0, "registered clients": p.MinAvailable > 0,
			"nodes": p.Stride > 0, "privacy": p.isPrivate(), "prefixes": p.Prefixes, "overrides": p.takesOverrides(), "windows for servers": p.onLAN,
			"all sites": p.AllSites, "loop code": p.LoopCode} {
			have[what] = have[what] || on
		}
	}
	for _, want := range []string{"streaming", "atomic, by reduction", "atomic, by decision", "atomic, by decision and reduction", "asynchronous", "sgd", "adamw", "lamb", "sam", "oasis", "spider", "sophia_g", "schedule_free_sgd", "scaffold", "external", "sparse", "pushed in f32", "pushed in bf16", "pushed in f16", "pushed in int8", "pushed in topk", "pushed in sign", "handed out in f32", "handed out in bf16", "handed out in f16", twoRoles, allSums, allPasses, "clipped before",
		"reassign", "wait", "shrink", "late workers", "pinned", "not pinned", "rank states", "no recomputing", "nulls", "a stop", "a resumption", "broadcast",
		"atomic with staleness", "not exact", "given first",
		"bundles", "hangs", "learners", "registered clients", "nodes", "privacy", "prefixes", "overrides", "windows for servers", "all sites", "loop code"} {
		if !have[want] {
			t.Errorf("no plan has %s", want)
		}
	}
}

// A seed has the same trace in every run, whether or not the trace is written, and different seeds have different
// traces.
func TestReplay(t *testing.T) {
	for seed := range tier.Pick[uint64](3, 8, 8) {
		var trace, again strings.Builder
		a, b, c := Run(seed, nil), Run(seed, &trace), Run(seed+1, nil)
		if a != b {
			t.Errorf("seed %d: %+v, then %+v", seed, a, b)
		}
		if Run(seed, &again); trace.String() != again.String() {
			t.Errorf("seed %d: two traces", seed)
		}
		if a.Hash == c.Hash {
			t.Errorf("seeds %d and %d have the same trace", seed, seed+1)
		}
	}
}

// A range of seeds ends when its context does.
func TestInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	sum := Range(ctx, 1, 1<<40, 2, func(Result) { cancel() })
	if sum.Seeds == 0 || sum.Seeds > 100 {
		t.Errorf("%d seeds run after an interrupt", sum.Seeds)
	}
}

// Seed 1 also runs its job without faults, and ends that run before the final checkpoint.
func TestTraceOfPassingSeedNamesNoFault(t *testing.T) {
	var trace strings.Builder
	if result := Run(1, &trace); !result.OK {
		t.Fatal(result.Fault)
	}
	if _, fault, found := strings.Cut(trace.String(), "BROKEN"); found {
		t.Errorf("the trace has BROKEN%.80s", fault)
	}
}

// panickingTrace panics when the first push arrives.
type panickingTrace struct{}

func (panickingTrace) Write(line []byte) (int, error) {
	if strings.Contains(string(line), ": "+wire.Uses[wire.Push].Name+" rank") {
		panic("in mid-run")
	}
	return len(line), nil
}

func TestPanicIsViolation(t *testing.T) {
	r := Run(7, panickingTrace{})
	if r.OK || r.Seed != 7 || !strings.Contains(r.Replay, "--from 7 ") {
		t.Errorf("the result is %+v, want a failure of seed 7 with its replay command", r)
	}
	if !strings.HasPrefix(r.Fault, "panic: in mid-run\n") || !strings.Contains(r.Fault, "panickingTrace.Write") {
		t.Errorf("the violation is %q, want the panic and its stack", r.Fault)
	}
}

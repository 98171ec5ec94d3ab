package faults

import (
	"testing"

	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// streamsAggregates reports whether the job's primaries send aggregates, unless a server is of an earlier release.
func (p *Plan) streamsAggregates() bool {
	if !p.hasBackups() {
		return false
	}
	pipe, err := plan.Compile(p.record())
	return err == nil && pipe.StreamsAggregates()
}

func (p *Plan) hasStrikes() bool {
	return p.Backups.Strikes > 0 && p.streamsAggregates()
}

// Every kind of job that streams aggregates survives the strikes. FAULT_SEEDS chooses the number of runs of each kind.
func TestAggregates(t *testing.T) {
	runs := number(t, "FAULT_SEEDS", uint64(tier.Pick(2, 6, 200)))
	var sum Counts
	from := number(t, "FAULT_FROM", 1)
	for _, is := range []func(*Plan) bool{
		func(p *Plan) bool { return p.Broadcast },
		func(p *Plan) bool { return !p.Broadcast },
		func(p *Plan) bool { return p.Near },
		func(p *Plan) bool { return p.Bundle > 0 },
		func(p *Plan) bool { return p.Push == job.BF16 },
		func(p *Plan) bool { return p.Phases > 1 && p.Rule != optim.External },
		func(p *Plan) bool { return p.Rule == optim.External },
		func(p *Plan) bool { return p.Closing.Sums && !p.Memory.Preaggregate },
		(*Plan).hasPreviews,
		(*Plan).hasTables,
	} {
		for p := range plansWith(t, from, runs, allFeatures, func(p *Plan) bool { return is(p) && p.hasStrikes() }) {
			r := run(p, nil)
			if !r.OK {
				t.Errorf("seed %d: %s\n\t%s", p.Seed, r.Plan, r.Fault)
			}
			sum.add(&r.Counts)
			from = p.Seed + 1
		}
	}
	t.Logf("%d aggregates, %d messages for local readers; strikes: %d before, %d during, %d after, %d at a worker and its primary",
		sum.Aggregates, sum.ReadLocally, sum.StrikesBefore, sum.StrikesDuring, sum.StrikesAfter, sum.StrikesOfBoth)
	if min(sum.Aggregates, sum.ReadLocally, sum.StrikesBefore, sum.StrikesDuring, sum.StrikesAfter, sum.StrikesOfBoth) == 0 {
		t.Error("one of these never happened")
	}
}

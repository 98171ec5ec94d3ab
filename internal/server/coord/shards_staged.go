package coord

import (
	"cmp"
	"maps"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/measure"
)

type stagedAt struct {
	rank int
	step uint64
}

// staged describes a contribution that a shard has received completely.
type staged struct {
	by             ledger.Member
	pulled         uint64 // the parameter version that it was computed on
	examples, loss float64
	metrics        string // as [measure.EncodeMetrics] wrote them
}

func stagedOf(m *wire.Message) staged {
	return staged{by: sender(m), pulled: m.Pulled, examples: m.Examples, loss: m.Loss, metrics: m.Text}
}

func (s staged) answer() measure.Answer { return measure.DecodeAnswer(s.examples, s.loss, s.metrics) }

// failure returns why a federated client's contribution holds no update, or "" if it holds one.
func (s staged) failure() string {
	if s.examples > 0 {
		return ""
	}
	for _, reason := range slices.Sorted(maps.Keys(measure.DecodeMetrics(s.metrics))) {
		return cmp.Or(reason, watch.Failed)
	}
	return watch.Failed
}

// observeStaged records that a shard has received a contribution, and reports whether that can still count.
func (sr *shardReports) observeStaged(m *wire.Message) bool {
	s, rank := &sr.all[m.Shard], int(m.Rank)
	if rank == sr.cfg.Ranks {
		s.noise = max(s.noise, m.Step+1)
	}
	// Ignore a report that predates the rank's latest reassignment: the shard is about to drop that contribution.
	current := rank < len(sr.led.Since) && m.View >= sr.led.Since[rank] && m.Step >= sr.led.Next
	if current {
		s.staged[stagedAt{rank, m.Step}] = stagedOf(m)
	}
	return current
}

// dropStaged removes from every shard's record the staged contributions for which the given function returns true.
func (sr *shardReports) dropStaged(which func(stagedAt) bool) {
	for i := range sr.all {
		maps.DeleteFunc(sr.all[i].staged, func(x stagedAt, _ staged) bool { return which(x) })
	}
}

// pulled returns the parameter version on which rank computed its contribution to the open step.
func (sr *shardReports) pulled(rank int) uint64 {
	return sr.all[0].staged[stagedAt{rank, sr.led.Next}].pulled
}

// lackNoise reports whether the Close decision d has no update, and some shard has not yet offered to commit the round
// with noise alone.
func (sr *shardReports) lackNoise(d *ledger.Decision) bool {
	hasUpdate := func(m ledger.Member) bool { return m.Worker != "" }
	return sr.cfg.Privacy != nil && !slices.ContainsFunc(d.Ranks, hasUpdate) &&
		slices.ContainsFunc(sr.all, func(s shardInfo) bool { return s.noise != d.Step+1 })
}

package training

import (
	"errors"
	"math"
	"slices"

	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/client"
	"tributary/layout"
)

// noteNotFinite tells the launcher if request q has failed because a push of this script, or of another that shares its
// worker, was not finite.
func (l *loop) noteNotFinite(q any, err error) {
	update := l.rankLoad.update // The failed pull has cleared l.now.
	if update > 0 && l.pushedNotFinite(q, err) {
		l.Journal.Add(attach.Entry{Event: attach.NotFinite, Job: l.record.Name, Step: update - 1})
	}
}

func (l *loop) pushedNotFinite(q any, err error) bool {
	if errors.Is(err, client.ErrHalted) { // A halt because of another worker may overtake the shard's refusal.
		return slices.ContainsFunc(l.pushed, hasNonFinite)
	}
	report, isReport := q.(*reportRequest)
	isMetric := isReport && (math.IsNaN(float64(report.Value)) || math.IsInf(float64(report.Value), 0)) // Such a report halts no job.
	return errors.Is(err, wire.ErrNotFinite) && !isMetric
}

func hasNonFinite(x packed.Vector) bool {
	scratch := make([]float32, 1<<14)
	for lo := 0; lo < x.Len(); lo += len(scratch) {
		if wire.FirstNonFinite(x.Values(scratch, layout.Range{Lo: lo, Hi: min(lo+len(scratch), x.Len())})) >= 0 {
			return true
		}
	}
	return false
}

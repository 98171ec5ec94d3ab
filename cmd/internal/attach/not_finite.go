package attach

import (
	"errors"
	"math"
	"slices"

	"tributary/client"
	"tributary/comm/wire"
)

// noteNotFinite tells the launcher if request q has failed because a push of this script, or of another that shares its
// worker, was not finite.
func (s *server) noteNotFinite(q *request, err error) {
	update := s.rankLoad.update // The failed pull has cleared s.now.
	if update > 0 && s.pushedNotFinite(q, err) {
		s.Journal.Add(Entry{Event: NotFinite, Job: s.record.Name, Step: update - 1})
	}
}

func (s *server) pushedNotFinite(q *request, err error) bool {
	if errors.Is(err, client.ErrHalted) { // The news of the halt may overtake the shard's refusal.
		return slices.ContainsFunc(s.pushed, func(grad []float32) bool { return wire.FirstNonFinite(grad) >= 0 })
	}
	isMetric := math.IsNaN(float64(q.Value)) || math.IsInf(float64(q.Value), 0) // Such a report halts no job.
	return errors.Is(err, wire.ErrNotFinite) && !isMetric
}

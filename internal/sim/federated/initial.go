package federated

import (
	"errors"

	"tributary/internal/core/watch"
)

// evaluateInitial does the work of a job with zero rounds: it lets evaluate fill in round 0, and records that round.
// The caller must then save the run.
func (s *simulation) evaluateInitial(evaluate func(*watch.Round) error) error {
	if s.journal.from.Rounds > 0 { // An earlier process has saved the evaluation.
		return nil
	}
	r := &watch.Round{Clients: []watch.Drawn{}}
	if err := evaluate(r); err != nil {
		return err
	}
	if r.Judged == nil && s.custom.Evaluate == nil {
		return errors.New("a run of zero rounds only evaluates its initial model, and no client has returned an evaluation: " +
			"give the clients a method evaluate, or pass evaluate=")
	}
	return s.journal.round(r)
}

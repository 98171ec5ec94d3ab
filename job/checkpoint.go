package job

import "time"

// CanCheckpointAnyStep reports whether a stop between the regular checkpoints leaves the job's result unchanged.
func (s *Spec) CanCheckpointAnyStep() bool {
	return !s.Encoding.Feedback() && !s.HasFragments() && !s.Kind().HasRounds() && !s.IsSearch()
}

// CanCheckpointWhileTraining reports whether the job can take a checkpoint at any step without a pause.
func (s *Spec) CanCheckpointWhileTraining() bool { return s.CanCheckpointAnyStep() && s.Staleness >= 0 }

func (s *Spec) checkTimedCheckpoints(c *checker) {
	if s.Checkpoint.Extra && !s.CanCheckpointWhileTraining() {
		c.bad("checkpoint.extra", "is not for jobs with topk, sign, diloco, rounds, a search or staleness -1: want false")
	}
	switch after := time.Duration(s.Checkpoint.After); {
	case after == 0:
	case after < time.Second:
		c.bad("checkpoint.after", "is %v: want 1s or more, or 0s for never", after)
	case !s.CanCheckpointAnyStep():
		c.bad("checkpoint.after", "is not for jobs with topk, sign, diloco, rounds or a search: leave it out")
	}
}

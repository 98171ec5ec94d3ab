package job

import "time"

// CanCheckpointAnyStep reports whether a stop between the regular checkpoints leaves the job's result unchanged.
func (s *Spec) CanCheckpointAnyStep() bool {
	return !s.Encoding.Feedback() && !s.HasFragments() && !s.Kind().HasRounds() && !s.IsSearch()
}

func (s *Spec) checkCheckpointAfter(c *checker) {
	switch after := time.Duration(s.Checkpoint.After); {
	case after == 0:
	case after < time.Second:
		c.bad("checkpoint.after", "is %v: want 1s or more, or 0s for never", after)
	case !s.CanCheckpointAnyStep():
		c.bad("checkpoint.after", "is not for jobs with topk, sign, diloco, rounds or a search: leave it out")
	}
}

package ledger

import "time"

// ExtraCheckpoint describes a checkpoint that a job has taken only because of checkpoint.extra. It does not count in
// [State.Keep], and the next checkpoint of any kind replaces it.
type ExtraCheckpoint struct {
	Cut CheckpointID `json:"cut"`
	// Trained is the training time from the latest regular checkpoint to this one. A job that resumes here continues
	// to count it, so that frequent rollbacks do not postpone checkpoint.after forever.
	Trained time.Duration `json:"trained,omitempty"`
}

// NewestIsExtra reports whether the latest checkpoint is an extra one.
func (s *State) NewestIsExtra() bool { return len(s.Cuts) > 0 && s.Newest() == s.Extra.Cut }

// keepStop turns an extra checkpoint into a regular one if the job has stopped at its step.
func (s *State) keepStop() {
	if s.NewestIsExtra() && s.AtStop() {
		s.Extra = ExtraCheckpoint{}
	}
}

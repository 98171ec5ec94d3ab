package ledger

import "slices"

// Fallback describes the earlier checkpoint from which a job continues if two servers are lost before a new checkpoint
// has its third copies. It stays until the next checkpoint is recorded.
type Fallback struct {
	Cut CheckpointID `json:"cut"` // zero for the initial parameters
	For CheckpointID `json:"for"` // the new checkpoint
	// Displaced is true if Cut is retained for no other reason. It then does not count in [State.Keep].
	Displaced bool `json:"displaced,omitempty"`
}

// FallbackOfNewest returns the fallback of the latest checkpoint, and reports whether it has one.
func (s *State) FallbackOfNewest() (CheckpointID, bool) {
	f := s.Fallback
	retained := f.Cut == CheckpointID{} || slices.Contains(s.Cuts, f.Cut)
	return f.Cut, retained && len(s.Cuts) > 0 && f.For == s.Newest()
}

// isTemporary reports whether the next checkpoint replaces the retained checkpoint id, whatever [State.Keep] is.
func (s *State) isTemporary(id CheckpointID) bool {
	return id == s.Extra.Cut || s.Fallback.Displaced && id == s.Fallback.Cut
}

// keepFallback retains id, which may be nil, for the checkpoint that has just been recorded. before has the checkpoints
// that were retained until then.
func (s *State) keepFallback(id *CheckpointID, before []CheckpointID) {
	s.Fallback = Fallback{}
	if id == nil {
		return
	}
	newest := s.Newest()
	s.Fallback = Fallback{Cut: *id, For: newest, Displaced: !slices.Contains(s.Cuts, *id)}
	dropped := func(c CheckpointID) bool { return c != *id && !slices.Contains(s.Cuts, c) }
	s.Cuts = append(slices.DeleteFunc(slices.Clone(before), dropped), newest)
}

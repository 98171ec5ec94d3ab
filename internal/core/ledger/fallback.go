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
	return id == s.Extra.Cut || s.Fallback.Displaced && id == s.Fallback.Cut || s.Copied.Displaced && id == s.Copied.Cut
}

// Copied describes the latest checkpoint that has had two copies of each part. It outlasts later ones with one copy, so
// that one lost disk leaves the job a checkpoint. Unlike a [Fallback], the job does not return to it while it waits for
// a server.
type Copied struct {
	Cut       CheckpointID `json:"cut"`
	Displaced bool         `json:"displaced,omitempty"` // See [Fallback.Displaced].
}

// keepEarlier retains the earlier checkpoints that d names, after its checkpoint has been recorded. before has those that
// were retained until then.
func (s *State) keepEarlier(d *Decision, before []CheckpointID) {
	newest, kept := s.Newest(), slices.Clone(s.Cuts)
	s.Fallback, s.Copied = Fallback{}, Copied{}
	if id := d.Fallback; id != nil {
		s.Fallback = Fallback{Cut: *id, For: newest, Displaced: !slices.Contains(s.Cuts, *id)}
		kept = append(kept, *id)
	}
	if id := d.Copied; id != nil {
		s.Copied = Copied{Cut: *id, Displaced: !slices.Contains(s.Cuts, *id)}
		kept = append(kept, *id)
	}
	if len(kept) > len(s.Cuts) {
		dropped := func(c CheckpointID) bool { return c == newest || !slices.Contains(kept, c) }
		s.Cuts = append(slices.DeleteFunc(slices.Clone(before), dropped), newest)
	}
}

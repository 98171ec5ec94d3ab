package ledger

// Deprecated: Use [Follower.NoteExists].
func (f *Follower) Hear(n uint64) { f.NoteExists(n) }

// Deprecated: Use [Follower.NoteMissing].
func (f *Follower) Doubt() { f.NoteMissing() }

// Deprecated: Use [Follower.NoteCurrent].
func (f *Follower) Unhear() { f.NoteCurrent() }

// Deprecated: Use [CheckpointID].
type CutID = CheckpointID

// Deprecated: Use [Checkpoint].
const Cut = Checkpoint

// Deprecated: Use [Abort].
const Void = Abort

// Deprecated: Use [State.Admitted].
func (s *State) Ticket(r, limit int) bool { return s.Admitted(r, limit) }

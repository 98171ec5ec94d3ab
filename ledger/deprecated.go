package ledger

// Deprecated: Use [Follower.NoteExists].
func (f *Follower) Hear(n uint64) { f.NoteExists(n) }

// Deprecated: Use [Follower.NoteMissing].
func (f *Follower) Doubt() { f.NoteMissing() }

// Deprecated: Use [Follower.NoteCurrent].
func (f *Follower) Unhear() { f.NoteCurrent() }

// CheckpointID identifies a checkpoint by its timeline and step. The zero value is the job's initial state.
type CheckpointID = CutID

// The struct keeps its released name, and the new name is the alias, because apidiff does not follow a renamed type
// into other packages.

// Deprecated: Use [CheckpointID].
type CutID struct {
	Timeline uint64 `json:"timeline"`
	Step     uint64 `json:"step"`
}

// Deprecated: Use [Checkpoint].
const Cut = Checkpoint

// Deprecated: Use [Abort].
const Void = Abort

// Deprecated: Use [State.Admitted].
func (s *State) Ticket(r, limit int) bool { return s.Admitted(r, limit) }

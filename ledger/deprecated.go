package ledger

// Deprecated: use [Follower.NoteExists].
func (f *Follower) Hear(n uint64) { f.NoteExists(n) }

// Deprecated: use [Follower.NoteMissing].
func (f *Follower) Doubt() { f.NoteMissing() }

// Deprecated: use [Follower.NoteCurrent].
func (f *Follower) Unhear() { f.NoteCurrent() }

package round

// Deprecated: Use [StragglerPolicy].
type Patience = StragglerPolicy

// Deprecated: Use [Quorum.Drop].
func (g *Quorum) Excuse(rank int) { g.Drop(rank) }

// Deprecated: Use [Quorum.AbortStep].
func (g *Quorum) Void() { g.AbortStep() }

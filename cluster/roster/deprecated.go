package roster

import "time"

// Deprecated: Use [Roster.Observe].
func (r *Roster) Hear(b *Beat, now time.Duration) (first bool) { return r.Observe(b, now) }

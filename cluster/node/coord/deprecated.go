package coord

import "time"

// Deprecated: Use [Coordinator.Idle].
func (c *Coordinator) Resting(now time.Duration) bool { return c.Idle(now) }

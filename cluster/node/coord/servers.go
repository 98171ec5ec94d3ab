package coord

import (
	"time"
)

// Unheard returns the names of the servers that run primaries or backups and have sent no recent heartbeat.
func (c *Coordinator) Unheard(now time.Duration) (nodes []string) { return c.placement.unheard(now) }

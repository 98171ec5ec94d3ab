package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
)

// dueCheckpoint returns a decision that records a checkpoint which every shard has saved, or nil. After the final
// checkpoint it returns the decision that finishes the job.
func (c *Coordinator) dueCheckpoint(now time.Duration) *ledger.Decision {
	if d := c.stop.dueFinish(); d != nil {
		return d
	}
	delayed := func(id ledger.CheckpointID) bool { return c.clients.delaysCheckpoint(id.Step) }
	return c.placement.dueCheckpoint(slices.DeleteFunc(c.shards.recordable(), delayed), now)
}

// oneCopy explains why the latest checkpoint lacks a second copy although other servers exist. It returns "" if no copy
// is missing.
func (c *Coordinator) oneCopy(now time.Duration) string {
	single := c.led.Single && c.led.Newest().Timeline == c.led.Timeline && !c.led.Finished
	copied := func(holders []string) bool { return len(holders) >= roster.Copies }
	if !single || c.placement.everyPart(c.led.Newest(), now, copied) {
		return ""
	}
	for _, s := range c.placement.servers.All() {
		if s.Alive(now) && s.Trouble != "" {
			return fmt.Sprintf("%s cannot store a copy: %s", s.Node, s.Trouble)
		}
	}
	return "no other server has taken a copy"
}

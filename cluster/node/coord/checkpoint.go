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
	if d := c.dueFinish(); d != nil {
		return d
	}
	delayed := func(id ledger.CheckpointID) bool { return c.clients.delaysCheckpoint(id.Step) }
	return c.dueCopied(slices.DeleteFunc(c.shards.recordable(), delayed), now)
}

// dueCopied returns the decision that records the first of the saved checkpoints whose parts all have a second copy,
// or nil. If no server makes copies for copyPatience, one copy is enough.
func (c *Coordinator) dueCopied(saved []ledger.CheckpointID, now time.Duration) *ledger.Decision {
	if len(saved) == 0 {
		return nil
	}
	copied := func(holders []string) bool { return len(holders) >= roster.Copies || c.noOther(holders[0], now) }
	for _, id := range saved {
		if !c.cfg.Copies || c.everyPart(id, now, copied) {
			c.endCopyWait()
			return c.shards.checkpointDecision(id, false)
		}
	}
	if c.uncopied == 0 {
		c.uncopied = max(now, 1)
	}
	last := saved[len(saved)-1]
	if now-c.uncopied > copyPatience && c.everyPart(last, now, func([]string) bool { return true }) {
		return c.shards.checkpointDecision(last, true)
	}
	return nil
}

// endCopyWait stops counting the time in which no server makes a copy.
func (c *Coordinator) endCopyWait() { c.uncopied = 0 }

// copyPatience is how long a checkpoint waits for a second copy that no server is making.
const copyPatience = 10 * time.Second

// everyPart reports whether every part of checkpoint id is on at least one live server, and enough accepts the list of
// those servers.
func (c *Coordinator) everyPart(id ledger.CheckpointID, now time.Duration, enough func(holders []string) bool) bool {
	for k := range c.shards.all {
		if holders := c.holdersOf(id, k, now); len(holders) == 0 || !enough(holders) {
			return false
		}
	}
	return true
}

func (c *Coordinator) holdersOf(id ledger.CheckpointID, k int, now time.Duration) []string {
	return c.servers.Holders(ledger.Part{Cut: id, Shard: k}, &c.led.State, now)
}

// noOther reports whether the named server is the only one available, so that no other could take a copy of a
// checkpoint.
func (c *Coordinator) noOther(than string, now time.Duration) bool {
	return c.servers.Gathered(now) && !slices.ContainsFunc(c.servers.All(), func(s *roster.Server) bool {
		return s.Node != than && !s.Is(roster.Leaving|roster.Unfit) && now-s.Heard < copyPatience && !c.lost(s.Node, now)
	})
}

// oneCopy explains why the latest checkpoint lacks a second copy although other servers exist. It returns "" if no copy
// is missing.
func (c *Coordinator) oneCopy(now time.Duration) string {
	single := c.led.Single && c.led.Newest().Timeline == c.led.Timeline && !c.led.Finished
	copied := func(holders []string) bool { return len(holders) >= roster.Copies }
	if !single || c.everyPart(c.led.Newest(), now, copied) {
		return ""
	}
	for _, s := range c.servers.All() {
		if s.Alive(now) && s.Trouble != "" {
			return fmt.Sprintf("%s cannot store a copy: %s", s.Node, s.Trouble)
		}
	}
	return "no other server has taken a copy"
}

package coord

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
)

// dueCut records a cut that every shard has on disk, and another server too; the last one
// finishes the job.
func (c *Coordinator) dueCut(now time.Duration) *ledger.Decision {
	newest := c.led.Newest()
	if newest == (ledger.CutID{Timeline: newest.Timeline, Step: c.cfg.Steps}) && newest.Step > 0 {
		return &ledger.Decision{Kind: ledger.Finish, Step: c.cfg.Steps}
	}
	var saved []ledger.CutID
	// The lowest step, so that cuts are recorded in order. One that a newer cut
	// has overtaken on its way to disk is not: its data may be gone already.
	for id := range c.shards[0].saved {
		if id.Timeline == c.led.Timeline && id.Step > newest.Step && c.allSaved(id) {
			saved = append(saved, id)
		}
	}
	if len(saved) == 0 {
		return nil
	}
	slices.SortFunc(saved, func(a, b ledger.CutID) int { return cmp.Compare(a.Step, b.Step) })
	for _, id := range saved {
		if !c.cfg.Copies || c.everyPart(id, now, func(holders []string) bool { return len(holders) >= roster.Copies || c.noOther(holders[0], now) }) {
			c.uncopied = 0
			return &ledger.Decision{Kind: ledger.Cut, Step: id.Step}
		}
	}
	if c.uncopied == 0 {
		c.uncopied = max(now, 1)
	}
	if last := saved[len(saved)-1]; now-c.uncopied > copyPatience && c.everyPart(last, now, func([]string) bool { return true }) {
		return &ledger.Decision{Kind: ledger.Cut, Step: last.Step, Single: true}
	}
	return nil
}

// copyPatience is how long a checkpoint waits for a second copy that no server is making.
const copyPatience = 10 * time.Second

// everyPart reports whether live servers have every part of a cut, and enough of them.
func (c *Coordinator) everyPart(id ledger.CutID, now time.Duration, enough func(holders []string) bool) bool {
	for k := range c.shards {
		if holders := c.holdersOf(id, k, now); len(holders) == 0 || !enough(holders) {
			return false
		}
	}
	return true
}

func (c *Coordinator) holdersOf(id ledger.CutID, k int, now time.Duration) []string {
	return c.servers.Holders(ledger.Part{Cut: id, Shard: k}, &c.led.State, now)
}

// noOther reports whether there is no server beside one that could take a copy.
func (c *Coordinator) noOther(than string, now time.Duration) bool {
	return c.servers.Gathered(now) && !slices.ContainsFunc(c.servers.All(), func(s *roster.Server) bool {
		return s.Node != than && !s.Is(roster.Leaving) && now-s.Heard < copyPatience && !c.lost(s.Node, now)
	})
}

// oneCopy says why the latest checkpoint lacks a second copy, if it does although there are other servers.
func (c *Coordinator) oneCopy(now time.Duration) string {
	if !c.led.Single || c.led.Newest().Timeline != c.led.Timeline || c.led.Finished || c.everyPart(c.led.Newest(), now, func(holders []string) bool { return len(holders) >= roster.Copies }) {
		return ""
	}
	for _, s := range c.servers.All() {
		if s.Alive(now) && s.Trouble != "" {
			return fmt.Sprintf("%s takes no copy: %s", s.Node, s.Trouble)
		}
	}
	return "no other server has taken a copy"
}

func (c *Coordinator) allSaved(id ledger.CutID) bool {
	for i := range c.shards {
		if !c.shards[i].saved[id] {
			return false
		}
	}
	return true
}

// takeCut forgets what the newest cut has overtaken on its way.
func (c *Coordinator) takeCut(d *ledger.Decision) {
	for i := range c.shards {
		maps.DeleteFunc(c.shards[i].saved, func(id ledger.CutID, _ bool) bool { return id.Step <= d.Step })
	}
}

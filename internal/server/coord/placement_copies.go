package coord

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// copyPatience is how long a checkpoint waits for a second copy that no server is making.
const copyPatience = 10 * time.Second

// dueCheckpoint returns the decision that records the first of the saved checkpoints whose parts all have a second copy,
// or nil. If no server makes copies for copyPatience, one copy is enough, except for an extra checkpoint.
func (p *placement) dueCheckpoint(saved []ledger.CheckpointID, isExtra func(ledger.CheckpointID) bool, now time.Duration) *ledger.Decision {
	copied := func(holders []string) bool { return len(holders) >= roster.Copies || p.noOther(holders[0], now) }
	for _, id := range saved {
		if !p.cfg.Copies || p.everyPart(id, now, copied) {
			p.endCopyWait()
			return p.shards.checkpointDecision(id, false)
		}
	}
	if saved = slices.DeleteFunc(saved, isExtra); len(saved) == 0 {
		return nil
	}
	if p.uncopied == 0 {
		p.uncopied = max(now, 1)
	}
	last := saved[len(saved)-1]
	if now-p.uncopied > copyPatience && p.everyPart(last, now, func([]string) bool { return true }) {
		return p.shards.checkpointDecision(last, true)
	}
	return nil
}

// lastCopied returns the [ledger.Copied] checkpoint for the decision that records checkpoint id, or nil if there is none.
// The second copy may be on a server that is away, or may have been made after its checkpoint was recorded.
func (p *placement) lastCopied(id ledger.CheckpointID, now time.Duration) *ledger.CheckpointID {
	if !p.cfg.Copies {
		return nil
	}
	for _, c := range slices.Backward(append(slices.Clone(p.led.Cuts), id)) {
		if c == p.led.Copied.Cut || p.hasCopies(c, roster.Copies, now) {
			return &c
		}
	}
	return nil
}

// endCopyWait stops counting the time in which no server makes a copy.
func (p *placement) endCopyWait() { p.uncopied = 0 }

// everyPart reports whether every part of checkpoint id is on at least one live server, and enough accepts the list of
// those servers.
func (p *placement) everyPart(id ledger.CheckpointID, now time.Duration, enough func(holders []string) bool) bool {
	for k := range p.shards.all {
		if holders := p.holdersOf(id, k, now); len(holders) == 0 || !enough(holders) {
			return false
		}
	}
	return true
}

func (p *placement) holdersOf(id ledger.CheckpointID, k int, now time.Duration) []string {
	return p.servers.Holders(ledger.Part{Cut: id, Shard: k}, &p.led.State, now)
}

// noOther reports whether the named server is the only one available, so that no other could take a copy of a
// checkpoint.
func (p *placement) noOther(than string, now time.Duration) bool {
	return p.servers.Gathered(now) && !slices.ContainsFunc(p.servers.All(), func(s *roster.Server) bool {
		return s.Node != than && !s.Is(roster.Leaving|roster.Unfit|roster.Departs) && now-s.Heard < copyPatience && !p.lost(s.Node, now)
	})
}

// hasCopies reports whether at least n live servers have each part of the recorded checkpoint id.
func (p *placement) hasCopies(id ledger.CheckpointID, n int, now time.Duration) bool {
	for k := range p.led.Parts(id, p.cfg.Shards) {
		if len(p.holdersOf(id, k, now)) < n {
			return false
		}
	}
	return true
}

// anyServer reports whether the latest heartbeat of a live server has flag f.
func (p *placement) anyServer(f roster.Flag, now time.Duration) bool {
	return slices.ContainsFunc(p.servers.All(), func(s *roster.Server) bool { return s.Alive(now) && s.Is(f) })
}

package coord

import (
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/comm/wire"
)

// rest is how far a stopped or halted job is from resting. A resting coordinator needs no ticks and sends no beacons,
// and neither do the job's servers and shards.
type rest struct {
	resting bool
	since   time.Duration // when the rest began, or when the job last had something to do
	wokeAt  time.Duration // when the last rest ended; 0: there was none
}

// Resting reports whether the coordinator needs no ticks before its next message or request. After such a pause it must
// be called first.
func (c *Coordinator) Resting(now time.Duration) bool {
	c.wake(now)
	return c.rest.resting && c.settled(now)
}

// settled reports whether the job is stopped or halted, and nothing is left to do for it.
func (c *Coordinator) settled(now time.Duration) bool {
	if c.cfg.RestAfter == 0 || !roster.MayRest(&c.led.State) || !c.Leads() || c.led.Behind() || c.pending != nil || c.resume || c.HasWorkers() {
		return false
	}
	if slices.ContainsFunc(c.servers.All(), func(s *roster.Server) bool { return s.Alive(now) && (s.Is(roster.Copying) || !s.Is(roster.Bundles)) }) {
		return false
	}
	if c.led.Halted || c.led.Timeline == 0 {
		return true
	}
	loading := slices.ContainsFunc(c.shards, func(s shardInfo) bool { return s.disk != "" })
	return !loading && len(c.Unheard(now)) == 0 && !c.broken(now) && !c.moveDue(now)
}

// tickRest starts or ends the rest, and reports whether the job rests. The last beacon tells the job's servers.
func (c *Coordinator) tickRest(now time.Duration) bool {
	switch {
	case !c.settled(now) || c.cutOff != 0 && !c.rest.resting:
		c.endRest(now)
	case !c.rest.resting && now-c.rest.since >= c.cfg.RestAfter:
		c.rest.resting, c.rest.since = true, now
		h := c.header(wire.News)
		h.Seq, h.Hi = c.led.N, c.led.N
		c.outs = append(c.outs, Out{Kind: ToAll, H: h})
	}
	return c.rest.resting
}

// stir notes a message. Any message ends the rest, and a worker's or reader's question delays it.
func (c *Coordinator) stir(kind wire.Kind, now time.Duration) {
	if kind == wire.Join || kind == wire.AskNews || c.rest.resting && now-c.rest.since > roster.RestGrace {
		c.endRest(now)
	}
}

func (c *Coordinator) endRest(now time.Duration) {
	if c.rest.resting {
		c.rest.wokeAt, c.beacon = now, 0
	}
	c.rest.resting, c.rest.since = false, now
}

// outdated reports whether some heartbeats are still those from before the rest, on which no decision may be based.
func (c *Coordinator) outdated(now time.Duration) bool {
	return c.rest.resting || c.servers.Outdated(c.rest.wokeAt, now)
}

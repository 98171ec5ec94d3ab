package coord

import (
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/comm/wire"
)

// idleState tracks whether a stopped or halted job is idle. An idle coordinator needs no ticks and sends no heartbeats,
// and neither do the job's servers and shards.
type idleState struct {
	entered bool
	since   time.Duration // when the job went idle, or when it last had work
	wokeAt  time.Duration // when the job last woke from idle; 0: never
}

// Idle reports whether the coordinator needs no ticks until its next message or request. After such a pause, the driver
// must call Idle before any other method.
func (c *Coordinator) Idle(now time.Duration) bool {
	c.wake(now)
	return c.idle.entered && c.settled(now)
}

// settled reports whether the job is stopped or halted, and nothing is left to do for it.
func (c *Coordinator) settled(now time.Duration) bool {
	if c.cfg.RestAfter == 0 || !roster.MayIdle(&c.led.State) || !c.Leads() || c.led.Behind() || c.pending != nil || c.resume || c.HasWorkers() {
		return false
	}
	if slices.ContainsFunc(c.servers.All(), func(s *roster.Server) bool { return s.Alive(now) && (s.Is(roster.Copying) || !s.Is(roster.Bundles)) }) {
		return false
	}
	if c.led.Finished || c.led.Timeline == 0 {
		return true
	}
	loading := slices.ContainsFunc(c.shards, func(s shardInfo) bool { return s.disk != "" })
	return !loading && len(c.Unheard(now)) == 0 && !c.broken(now) && !c.moveDue(now)
}

// tickIdle enters or leaves the idle state, and reports whether the job is idle. On entering it, a final heartbeat
// notifies the job's servers.
func (c *Coordinator) tickIdle(now time.Duration) bool {
	switch {
	case !c.settled(now) || c.disconnectedAt != 0 && !c.idle.entered:
		c.endIdle(now)
	case !c.idle.entered && now-c.idle.since >= c.cfg.RestAfter:
		c.idle.entered, c.idle.since = true, now
		h := c.header(wire.News)
		wire.GoingIdle{Decision: c.led.N}.Put(&h)
		c.outs = append(c.outs, Out{Kind: ToAll, H: h})
	}
	return c.idle.entered
}

// noteActivity updates the idle state for an incoming message. Any message wakes an idle job, and a request from a
// worker or reader also postpones going idle.
func (c *Coordinator) noteActivity(kind wire.Kind, now time.Duration) {
	if kind == wire.Join || kind == wire.AskNews || c.idle.entered && now-c.idle.since > roster.IdleGrace {
		c.endIdle(now)
	}
}

func (c *Coordinator) endIdle(now time.Duration) {
	if c.idle.entered {
		c.idle.wokeAt, c.beacon = now, 0
	}
	c.idle.entered, c.idle.since = false, now
}

// outdated reports whether the job is idle or some server's last heartbeat predates the idle period. No decision may be
// based on such heartbeats.
func (c *Coordinator) outdated(now time.Duration) bool {
	return c.idle.entered || c.servers.Outdated(c.idle.wokeAt, now)
}

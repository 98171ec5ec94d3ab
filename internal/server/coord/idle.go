package coord

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/server/roster"
)

// idleState tracks whether a stopped or halted job is idle. An idle coordinator needs no ticks and sends no heartbeats,
// and neither do the job's servers and shards.
type idleState struct {
	entered bool
	since   time.Duration // when the job went idle, or when it last had work
	wokeAt  time.Duration // when the job last woke from idle; 0: never
}

// delay postpones going idle by the excused time.
func (s *idleState) delay(excused, now time.Duration) {
	if !s.entered {
		s.since = min(s.since+excused, now)
	}
}

func (s *idleState) enter(now time.Duration) {
	s.entered = true
	s.since = now
}

// leave records that the job has work.
func (s *idleState) leave(now time.Duration) {
	if s.entered {
		s.wokeAt = now
	}
	s.entered = false
	s.since = now
}

// Idle reports whether the coordinator needs no ticks until its next message or request. After such a pause, the driver
// must call Idle before any other method.
func (c *Coordinator) Idle(now time.Duration) bool {
	c.wake(now)
	return c.idle.entered && c.settled(now)
}

// settled reports whether the job is stopped or halted, and nothing is left to do for it.
func (c *Coordinator) settled(now time.Duration) bool {
	if c.cfg.RestAfter == 0 || !roster.MayIdle(&c.led.State) || !c.Leads() {
		return false
	}
	deciding := c.led.Behind() || c.store.pending != nil || c.recovery.resume
	if deciding || c.HasWorkers() {
		return false
	}
	staysAwake := func(s *roster.Server) bool { return s.Alive(now) && s.Is(roster.Copying) }
	if slices.ContainsFunc(c.placement.servers.All(), staysAwake) {
		return false
	}
	if c.led.Finished || c.led.Timeline == 0 {
		return true
	}
	return !c.shards.blockedOnDisk() && len(c.Unheard(now)) == 0 && !c.placement.broken(now) && !c.placement.moveDue(now)
}

// tickIdle enters or leaves the idle state, and reports whether the job is idle. On entering it, a final heartbeat
// notifies the job's servers.
func (c *Coordinator) tickIdle(now time.Duration) bool {
	switch {
	case !c.settled(now) || c.disconnectedAt != 0 && !c.idle.entered:
		c.endIdle(now)
	case !c.idle.entered && now-c.idle.since >= c.cfg.RestAfter:
		c.idle.enter(now)
		h := c.header(wire.News)
		wire.GoingIdle{Decision: c.led.N}.Put(&h)
		c.output(Out{Kind: ToAll, H: h})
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
		c.beacon = 0
	}
	c.idle.leave(now)
}

// outdated reports whether the job is idle or some server's last heartbeat predates the idle period. No decision may be
// based on such heartbeats.
func (c *Coordinator) outdated(now time.Duration) bool {
	return c.idle.entered || c.placement.servers.Outdated(c.idle.wokeAt, now)
}

package roster

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// IdleGrace is how long the components of a job that has just gone idle ignore messages, which were sent before their
// senders knew. It is shorter than the election timeout, so a server that missed the coordinator's last heartbeat wakes
// the coordinator.
const IdleGrace = 500 * time.Millisecond

// MayIdle reports whether a job may go idle because it is halted, or stopped until a user resumes it. Finished jobs go
// idle by another mechanism.
func MayIdle(led *ledger.State) bool {
	return led.Halted || led.AtStop() && !led.Moving && !led.Finished && !led.Final
}

// Outdated reports whether any server that counts as alive has sent no heartbeat since the job woke from idle at time
// woke. Its last heartbeat may then be days old. woke is zero if the job was never idle.
func (r *Roster) Outdated(woke, now time.Duration) bool {
	return woke != 0 && now-woke <= SilentAfter && slices.ContainsFunc(r.all, func(s *Server) bool { return s.Alive(now) && s.Heard < woke })
}

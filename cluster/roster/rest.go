package roster

import (
	"slices"
	"time"

	"tributary/ledger"
)

// RestGrace is how long the parts of a job that has begun to rest ignore messages, which were sent before their senders
// knew. It is shorter than the wait before an election, so a server that missed the last beacon wakes the coordinator.
const RestGrace = 500 * time.Millisecond

// MayRest reports whether a job is halted, or stopped until a user resumes it. Finished jobs rest in another way.
func MayRest(led *ledger.State) bool {
	return led.Halted || led.AtStop() && !led.Moving && !led.Finished
}

// Outdated reports whether a server that counts as alive has not been heard since a rest ended at woke. Its last
// heartbeat may be days old then. Zero stands for no rest.
func (r *Roster) Outdated(woke, now time.Duration) bool {
	return woke != 0 && now-woke <= SilentAfter && slices.ContainsFunc(r.all, func(s *Server) bool { return s.Alive(now) && s.Heard < woke })
}

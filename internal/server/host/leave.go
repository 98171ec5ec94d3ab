package host

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/server/roster"
)

// Leave makes the server give up its role in the job. exits is true if its process will then exit: a job that cannot
// move stops at a checkpoint, and a finished job is not moved. The driver calls Leave repeatedly until [Host.Holds]
// returns "".
func (h *Host) Leave(exits bool, now time.Duration) []Out {
	h.enter(now)
	if h.flags&roster.Leaving == 0 {
		h.endIdle()
	}
	if h.flags&roster.Exits == 0 {
		h.movedAt = now
	}
	if h.flags |= roster.Leaving; exits {
		h.flags |= roster.Exits
	}
	if h.Holds() != "" {
		h.call()
	}
	return h.settle()
}

// Stay cancels [Host.Leave], unless the server's process is about to exit.
func (h *Host) Stay(now time.Duration) []Out {
	h.enter(now)
	if h.flags&roster.Exits == 0 {
		h.flags &^= roster.Leaving
	}
	return h.settle()
}

// others returns the names of the other servers that are alive and not leaving.
func (h *Host) others() []string {
	return slices.DeleteFunc(h.servers.Staying(h.now), func(node string) bool { return node == h.cfg.Self.Node })
}

// owns reports whether this server runs a primary or a backup of the job, and the job has started. A finished
// job that has halted has no checkpoint to move to.
func (h *Host) owns() bool {
	return h.led.Timeline > 0 && !(h.led.Halted && h.led.Finished) && h.Placement().Has(h.cfg.Self.Node)
}

// Holds describes what the job still needs from a leaving server, such as "its shards". It returns "" when the server
// may go.
func (h *Host) Holds() string {
	exits, others := h.flags&roster.Exits != 0, h.others()
	switch {
	case h.cfg.OneMachine || exits && (h.led.Finished || !h.read):
		return ""
	case exits && len(others) == 0:
		return h.lastSteps()
	case h.owns() || h.handover.underway():
		return "its shards"
	case h.Leader() == h.cfg.Self.Node:
		return "its coordinator"
	case !h.listed || h.servers.Outdated(h.wokeAt, h.now):
		return "its checkpoints"
	}
	for _, f := range h.usable() {
		if exits && slices.Contains(h.led.Left, f.Cut) {
			continue // a restart does not wait for checkpoints of abandoned timelines
		}
		if roster.Listed(f.Cut, &h.led.State) && !roster.Pending(f.Cut, &h.led.State) && h.kept(f.Part) < max(1, min(roster.Copies, len(others))) {
			return fmt.Sprintf("its checkpoint at step %d", h.cfg.Progress(h.led.Slowest(f.Cut)))
		}
	}
	return ""
}

// CopyTrouble describes why another server fails to copy checkpoints. It returns "" if enough other servers can take
// the copies.
func (h *Host) CopyTrouble() (why string) {
	others, able := h.others(), 0
	for _, node := range others {
		if s := h.servers.Get(node); s.Trouble == "" {
			able++
		} else {
			why = fmt.Sprintf("%s cannot store a copy: %s", node, s.Trouble)
		}
	}
	if able >= min(roster.Copies, len(others)) {
		return ""
	}
	return why
}

// beingDrained reports whether any live server is being drained, that is, removed permanently rather than restarted.
func (h *Host) beingDrained() bool {
	return slices.ContainsFunc(h.servers.All(), func(s *roster.Server) bool { return s.Alive(h.now) && s.Is(roster.Leaving) && !s.Is(roster.Exits) })
}

// lastSteps implements [Host.Holds] for the case that all servers are leaving. They stay until the job has stopped at a
// checkpoint, if it can still make one.
func (h *Host) lastSteps() string {
	if h.led.Timeline == 0 || h.led.Halted || h.led.AtStop() || !h.owns() && !h.leads {
		return ""
	}
	for _, o := range h.Placement().Servers {
		if !h.servers.Get(o.Node).Alive(h.now) {
			return ""
		}
	}
	return "the steps since its latest checkpoint"
}

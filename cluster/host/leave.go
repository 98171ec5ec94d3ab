package host

import (
	"fmt"
	"slices"
	"time"

	"tributary/cluster/roster"
)

// Leave has the server give up its part in the job. With exits its process will end: a job that cannot
// move then stops at a checkpoint, and a finished one stays where it is. It is called until
// [Host.Holds] is empty.
func (h *Host) Leave(exits bool, now time.Duration) []Out {
	h.enter(now)
	if h.flags&roster.Leaving == 0 {
		h.endRest()
	}
	if h.flags |= roster.Leaving; exits {
		h.flags |= roster.Exits
	}
	if h.Holds() != "" {
		h.call()
	}
	return h.settle()
}

// others are the other servers that stay.
func (h *Host) others() []string {
	return slices.DeleteFunc(h.servers.Staying(h.now), func(node string) bool { return node == h.cfg.Self.Node })
}

// owns reports whether the job needs this server for its shards.
func (h *Host) owns() bool {
	return h.led.Timeline > 0 && !h.led.Halted && h.Placement().Has(h.cfg.Self.Node)
}

// Holds says what the job still needs a leaving server for; nothing when it may go.
func (h *Host) Holds() string {
	exits, others := h.flags&roster.Exits != 0, h.others()
	switch {
	case h.cfg.OneMachine || exits && (h.led.Finished || !h.read):
		return ""
	case exits && len(others) == 0:
		return h.lastSteps()
	case h.owns():
		return "its shards"
	case h.Leader() == h.cfg.Self.Node:
		return "its coordinator"
	case !h.listed || h.servers.Outdated(h.wokeAt, h.now):
		return "its checkpoints"
	}
	for _, f := range h.usable() {
		if exits && slices.Contains(h.led.Left, f.Cut) {
			continue // a restart does not wait for checkpoints that were left behind
		}
		if roster.Listed(f.Cut, &h.led.State) && !roster.Pending(f.Cut, &h.led.State) && h.kept(f.Part) < max(1, min(roster.Copies, len(others))) {
			return fmt.Sprintf("its checkpoint at step %d", f.Cut.Step/max(1, h.cfg.Phases))
		}
	}
	return ""
}

// CopyTrouble says why a server that stays fails to copy checkpoints, unless enough other servers can take them.
func (h *Host) CopyTrouble() (why string) {
	others, able := h.others(), 0
	for _, node := range others {
		if s := h.servers.Get(node); s.Trouble == "" {
			able++
		} else {
			why = fmt.Sprintf("%s takes no copy: %s", node, s.Trouble)
		}
	}
	if able >= min(roster.Copies, len(others)) {
		return ""
	}
	return why
}

// beingDrained reports whether a live server is being removed for good.
func (h *Host) beingDrained() bool {
	return slices.ContainsFunc(h.servers.All(), func(s *roster.Server) bool { return s.Alive(h.now) && s.Is(roster.Leaving) && !s.Is(roster.Exits) })
}

// lastSteps is [Host.Holds] where all servers leave: they stay for a checkpoint, if one can come.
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
